package brokertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// Timeout is how long a test waits for an event that must happen. A test that passes never waits this long.
const Timeout = 20 * time.Second

// scratch is the folder that holds the binary. Main creates and removes it.
var scratch string

// Main runs the tests, removes the binary that they built, and returns the exit code.
func Main(m *testing.M) int {
	dir, err := os.MkdirTemp("", "millrace-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	scratch = dir
	return m.Run()
}

// Binary returns the path of the millrace binary. The first call builds it.
func Binary(t testing.TB) string {
	t.Helper()
	path, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var buildOnce = sync.OnceValues(func() (string, error) {
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	path := filepath.Join(scratch, "millrace")
	build := exec.Command("go", "build", "-o", path)
	build.Dir = filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "cmd", "millrace")
	if RaceEnabled {
		build.Args = append(build.Args, "-race")
	} else { // as it is released, because figures are measured with it
		build.Args = append(build.Args, "-trimpath", "-pgo", "broker.pgo", "-gcflags=all=-dwarf=false")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
})
