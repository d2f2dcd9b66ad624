package main

import (
	"errors"
	"maps"
	"time"

	"github.com/paxbench/paxbench/engine/typed"
)

type store struct{ Counters map[string]counter }

type counter struct {
	Count    int64
	Deadline time.Time
}

type increment struct{ Key, TTL string }

var errInvalid = errors.New("need a key of up to 1000 bytes, and a ttl such as 1m")

var (
	app    = typed.New[store](errInvalid)
	add    = typed.NewCommand(app, "add", (*store).add)
	expire = typed.NewCommand(app, "expire", (*store).expire)
	count  = typed.NewQuery(app, "count", (*store).count)
)

func (s *store) add(env typed.Env, inc increment) (int64, error) {
	ttl, err := time.ParseDuration(inc.TTL)
	if err != nil || ttl < 0 || inc.Key == "" || len(inc.Key) > 1000 {
		return 0, errInvalid
	}
	c, ok := s.Counters[inc.Key]
	if !ok {
		c.Deadline = env.Now.Add(ttl) // the same on every replica
	}
	c.Count++
	s.Counters[inc.Key] = c
	return c.Count, nil
}

func (s *store) expire(env typed.Env, _ struct{}) (left int, err error) {
	maps.DeleteFunc(s.Counters, func(_ string, c counter) bool { return c.Deadline.Before(env.Now) })
	return len(s.Counters), nil
}

func (s *store) count(_ typed.Env, key string) (int64, error) { return s.Counters[key].Count, nil }
