//go:build linux

package packaging_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// What is installed is the last commit: files that are not committed yet are not in it. Git reads this repository where the module's
// address is meant, and other modules come from Go's cache, so no network is needed. With -trimpath their packages are those of a release.
func TestGoInstallOfTheModulePathGivesABroker(t *testing.T) {
	t.Parallel()
	brokertest.SkipIfShort(t)
	bin, dir := t.TempDir(), t.TempDir()
	commit := strings.TrimSpace(run(t, "git", "rev-parse", "HEAD"))
	repository := strings.TrimSpace(run(t, "git", "rev-parse", "--path-format=absolute", "--git-common-dir"))
	cache := strings.TrimSpace(run(t, "go", "env", "GOMODCACHE"))
	const module = "github.com/millrace-mq/millrace"
	install := exec.Command("go", "install", module+"/cmd/millrace@"+commit)
	install.Dir = dir // outside of any module
	install.Env = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+bin, "GOFLAGS=-trimpath", "GOPRIVATE="+module, "GOSUMDB=off",
		"GOPROXY=file://"+filepath.ToSlash(cache)+"/cache/download", "GIT_ALLOW_PROTOCOL=file",
		"GIT_CONFIG_COUNT=2", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"GIT_CONFIG_KEY_1=safe.directory", "GIT_CONFIG_VALUE_1=*")
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}
	binary := filepath.Join(bin, "millrace")
	if said := run(t, binary, "version"); !strings.HasPrefix(said, "millrace ") || !strings.Contains(said, commit[:12]) {
		t.Errorf("the broker says %q, and not its commit %s", said, commit[:12])
	}

	broker := brokertest.StartWrapped(t, nil, binary, filepath.Join(dir, "data"))
	wantMessageCarried(t, broker.Connect(t).Conn)
	t.Run("its threads have more timer slack", func(t *testing.T) { wantRelaxedTimers(t, broker.PID()) })
}

// wantRelaxedTimers needs a broker that is built without cgo, which those of the race detector are not.
func wantRelaxedTimers(t *testing.T, pid int) {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if errors.Is(err, os.ErrPermission) {
			t.Skip("only root may look")
		}
		if err != nil || string(slack) == "50000\n" {
			t.Errorf("thread %s: %q ns, %v", thread.Name(), slack, err)
		}
	}
}
