package brokertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// shared is the broker that Shared starts and Main stops.
var shared struct {
	once   sync.Once
	broker *Broker
	err    error
}

// Shared returns a broker with default flags that other tests use at the same time, or the one at MILLRACE_TEST_URL.
// The test must use only names from [Chan.Name] and must not touch the process.
func Shared(t testing.TB) *Broker {
	t.Helper()
	if url := os.Getenv("MILLRACE_TEST_URL"); url != "" {
		return &Broker{URL: url}
	}
	path := Binary(t)
	shared.once.Do(func() { shared.broker, shared.err = Launch(path, filepath.Join(scratch, "shared")) })
	check(t, shared.err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("stderr of the shared broker:\n%s", &shared.broker.Stderr)
		}
	})
	return &Broker{URL: shared.broker.URL}
}

// stopShared stops the shared broker, if there is one, and makes the checks that Finish makes.
func stopShared() error {
	b := shared.broker
	if b == nil {
		return nil
	}
	var stop error
	if code, fault := b.Stop(), ProcessFault(b.Stderr.String()); code != 0 || fault != "" {
		stop = fmt.Errorf("exit code %d %s\n%s", code, fault, &b.Stderr)
	}
	return errors.Join(stop, b.verifyLog())
}
