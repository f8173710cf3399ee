package rig

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Timeout is how long a test waits for an event that must happen.
const Timeout = brokertest.Timeout

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Want reports a difference between two values.
func Want[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}

// Eventually repeats a step until it succeeds. It is for steps that change the leader, and for requests that may be repeated.
func Eventually(t testing.TB, step func() error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Log(err)
		}
	}()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a step in a cluster", func() bool {
		err = step()
		return err == nil
	})
}

// Logged collects the log of servers. It is safe for concurrent use.
type Logged struct{ brokertest.LockedBuffer }

// Logger returns a logger that writes to l.
func (l *Logged) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }
