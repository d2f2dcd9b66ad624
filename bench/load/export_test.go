package load

// UseTimers makes the load run in virtual time, for the tests of package load_test.
func (c *Config) UseTimers() { c.timers = true }
