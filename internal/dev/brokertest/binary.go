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

	"github.com/millrace-mq/millrace/internal/invariants"
)

// Timeout is how long a test waits for an event that must happen. A test that passes never waits this long.
const Timeout = 20 * time.Second

// RaceEnabled reports whether the tests are built with the race detector. The binary may then be too.
const RaceEnabled = invariants.Enabled

// scratch is the folder that holds the binary. Main creates and removes it.
var scratch string

// Main runs the tests, stops the shared broker, removes the binary, and returns the exit code.
func Main(m *testing.M) int {
	dir, err := os.MkdirTemp("", "millrace-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	scratch = dir
	code := m.Run()
	if err := stopShared(); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL: shared broker:", err)
		return 1
	}
	return code
}

// ReleaseBuild makes Binary compile the program as a release is compiled, for tests that measure it. Such a build shares
// no compiled packages with the tests, so it is slow. Set it before calling Main. The race detector overrides it.
var ReleaseBuild bool

// SkipIfShort skips a test that starts a process if the tests run with -short.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a process; skipped with -short")
	}
}

// Binary returns the path of the millrace binary. The first call builds it, unless MILLRACE_TEST_BINARY names one.
// With -short it skips the test.
func Binary(t testing.TB) string {
	t.Helper()
	SkipIfShort(t)
	path, err := buildOnce()
	check(t, err)
	return path
}

var buildOnce = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("MILLRACE_TEST_BINARY"); path != "" && !ReleaseBuild {
		_, err := os.Stat(path) // Go's test cache notes the files that a test looks at
		return path, err
	}
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	path := filepath.Join(scratch, "millrace")
	build := exec.Command("go", "build", "-o", path)
	build.Dir = filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "cmd", "millrace")
	if RaceEnabled {
		build.Args = append(build.Args, "-race")
	} else if ReleaseBuild {
		build.Args = append(build.Args, "-trimpath", "-pgo", "broker.pgo", "-gcflags=all=-dwarf=false")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
})
