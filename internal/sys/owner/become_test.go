//go:build linux && !portable

package owner

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

const dataVariable, testUser = "MILLRACE_TEST_BECOME", 10001

// Become cannot be undone, so the test calls it in a child process. It must pass with and without cgo.
func TestRootKeepsWhatABrokerNeeds(t *testing.T) {
	if _, err := exec.LookPath("setpriv"); err != nil || os.Geteuid() != 0 {
		lane.Unsupported(t, "needs root and setpriv")
	}
	for name, c := range map[string]struct {
		flags  []string
		linked bool
	}{
		"plain":  {},
		"docker": {flags: []string{"--bounding-set", "-dac_read_search"}},
		"linked": {linked: true},
	} {
		t.Run(name, func(t *testing.T) {
			if data := os.Getenv(dataVariable); data != "" {
				becomeAndWork(t, data)
				return
			}
			data := filepath.Join(t.TempDir(), "data") // a volume that is shared through its group
			err := errors.Join(os.MkdirAll(data+"/log", 0o750), os.Chown(data, 0, testUser+1), os.Chmod(data, 0o770),
				os.Chown(data+"/log", testUser, testUser), os.WriteFile(data+"/log/old", nil, 0o640), os.WriteFile(data+".key", nil, 0o600))
			if err == nil && c.linked {
				err = os.Link(data+"/log/old", data+".backup")
			}
			if err != nil {
				t.Fatal(err)
			}
			child := exec.CommandContext(t.Context(), "setpriv", append(c.flags, os.Args[0], "-test.run", t.Name())...)
			child.Env = append(os.Environ(), dataVariable+"="+data)
			if out, err := child.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		})
	}
}

func becomeAndWork(t *testing.T, data string) {
	if err := Become(data); err != nil || os.Geteuid() != testUser {
		t.Fatalf("continued as user %d: %v", os.Geteuid(), err)
	}
	_, err := os.ReadFile(data + ".key")
	if err := errors.Join(err, exec.CommandContext(t.Context(), "cat", data+".key").Run(),
		os.WriteFile(data+"/log/old", nil, 0o640), os.WriteFile(data+"/new", nil, 0o640)); err != nil {
		t.Error(err)
	}
	threads, _ := filepath.Glob("/proc/self/task/*/status") // the pattern is valid
	for _, path := range threads {
		const lowPorts = "CapEff:\t000000000000040" // CAP_NET_BIND_SERVICE; the last digit has the capabilities for files
		if status, err := os.ReadFile(path); err != nil || !strings.Contains(string(status), lowPorts) {
			t.Errorf("a thread cannot use ports below 1024: %v\n%s", err, status)
		}
	}
}
