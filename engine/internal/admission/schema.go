package admission

// UseSchema makes the node present the digest of its typed state machines' schemas, and offer no upgrade before they have
// checked the build. Call it before Started.
func (a *Controller) UseSchema(digest string) {
	a.uncheckedSchema = digest
	a.setSchema(digest, false)
}

func (a *Controller) setSchema(digest string, checked bool) {
	if a.registry != nil {
		a.registry.SetSchema(digest, checked)
	} else {
		a.exchange.SetSchema(digest, checked)
	}
}

// ChecksBuild reports whether the node runs a new build that it may yet refuse.
func (a *Controller) ChecksBuild() bool { return a.c.Descriptor != nil && a.c.Descriptor.Checking() }

// checkBuild has every group check the build once the node has caught up, and reports whether that is done.
func (a *Controller) checkBuild() (done bool) {
	if a.uncheckedSchema == "" {
		return true
	}
	if a.host.Ready() != nil {
		return false
	}
	done = true
	for _, g := range a.groups {
		done = g.BuildChecked() && done
	}
	if done {
		a.setSchema(a.uncheckedSchema, true)
		a.uncheckedSchema = ""
	}
	return done
}
