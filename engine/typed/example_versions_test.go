package typed_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/engine/typed"
)

// This file is the example of docs/embed/typed-versions.md: three builds of a shop that comes to sell more than tea.

var errSoldOut = errors.New("sold out")

func firstBuild() (func(*engine.Config), *typed.Command[int, int]) {
	type shop struct{ Tea int }
	app := typed.New[shop](errSoldOut)
	tea := typed.NewCommand(app, "tea", func(s *shop, _ typed.Env, n int) (int, error) {
		s.Tea += n
		return s.Tea, nil
	})
	return func(c *engine.Config) { c.NewStateMachine = app.NewStateMachine }, tea
}

func secondBuild(c *engine.Config) {
	type shop struct {
		Tea   int // until version 1
		Stock map[string]int
	}
	app := typed.New[shop](errSoldOut).Migrate(1, func(s *shop, _ typed.Env) {
		s.Stock["tea"] += s.Tea
		s.Tea = 0
	})
	typed.NewCommand(app, "reserve", func(s *shop, _ typed.Env, item string) (int, error) {
		return take(s.Stock, item)
	})
	typed.NewCommand(app, "tea", func(s *shop, env typed.Env, n int) (int, error) {
		if env.Version < 1 {
			s.Tea += n
			return s.Tea, nil
		}
		s.Stock["tea"] += n
		return s.Stock["tea"], nil
	})
	c.NewStateMachine = app.NewStateMachine
	c.StateMachineVersion = 1
}

func thirdBuild() (func(*engine.Config), *typed.Command[string, int]) {
	type shop struct{ Stock map[string]int }
	app := typed.New[shop](errSoldOut)
	app.Clone(func(s *shop) { s.Stock = maps.Clone(s.Stock) })
	typed.NewCommand(app, "tea", func(s *shop, _ typed.Env, n int) (int, error) {
		s.Stock["tea"] += n
		return s.Stock["tea"], nil
	})
	reserve := typed.NewCommand(app, "reserve", func(s *shop, _ typed.Env, item string) (int, error) { return take(s.Stock, item) })
	return func(c *engine.Config) {
		c.NewStateMachine = app.NewStateMachine
		c.StateMachineVersion = 1
		c.StateMachineVersionMin = 1
	}, reserve
}

func take(stock map[string]int, item string) (left int, err error) {
	if stock[item] == 0 {
		return 0, fmt.Errorf("%s is %w", item, errSoldOut)
	}
	stock[item]--
	return stock[item], nil
}

// The stock must survive a rollback, the migration, and the deletion of the old code, also on a node that joins afterwards.
func TestShopRetiresItsFirstVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, tea := firstBuild()
		third, reserve := thirdBuild()
		c := enginetest.New(t, 3, first)
		if _, err := tea.Do(t.Context(), c.Group(1), 2); err != nil {
			t.Fatal(err)
		}
		expect := func(g *engine.Group, want int, wantErr error) {
			t.Helper()
			if left, err := reserve.Do(t.Context(), g, "tea"); left != want || !errors.Is(err, wantErr) {
				t.Fatalf("got %d, %v; want %d, %v", left, err, want, wantErr)
			}
		}
		c.Upgrade(secondBuild, 1, 2)
		expect(c.Group(1), 0, typed.ErrUndefined)
		c.Upgrade(first, 2)
		c.Upgrade(secondBuild)
		expect(c.Group(1), 1, nil)
		c.Upgrade(third)
		expect(c.Node(c.AddNode()).Group(1), 0, nil)
		expect(c.Group(1), 0, errSoldOut)
	})
}
