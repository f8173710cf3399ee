//go:build !cgo

package owner

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Become cannot be undone, so the test calls it in a child process.
func TestRootsKeysStayReadableWithDockersCapabilities(t *testing.T) {
	const variable, user = "MILLRACE_TEST_BECOME", 10001
	if data := os.Getenv(variable); data != "" {
		if err := Become(data); err != nil || os.Geteuid() != user {
			t.Fatalf("continued as user %d: %v", os.Geteuid(), err)
		}
		if _, err := os.ReadFile(data + ".key"); err != nil {
			t.Fatal(err)
		}
		return
	}
	if _, err := exec.LookPath("setpriv"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and setpriv")
	}
	data := filepath.Join(t.TempDir(), "data")
	if err := errors.Join(os.Mkdir(data, 0o750), os.Chown(data, user, user), os.WriteFile(data+".key", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), "setpriv", "--bounding-set", "-dac_read_search", os.Args[0], "-test.run", t.Name())
	child.Env = append(os.Environ(), variable+"="+data)
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
