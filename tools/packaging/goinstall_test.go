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
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// What is installed is the last commit: files that are not committed yet are not in it. Git reads this repository where the module's
// address is meant, and other modules come from Go's cache, so no network is needed. With make's GOFLAGS they are compiled only once.
func TestGoInstallOfTheModulePathGivesABroker(t *testing.T) {
	t.Parallel()
	lane.Nightly(t, "installs the module")
	bin, dir := t.TempDir(), t.TempDir()
	commit := strings.TrimSpace(run(t, "git", "rev-parse", "HEAD"))
	repository := strings.TrimSpace(run(t, "git", "rev-parse", "--path-format=absolute", "--git-common-dir"))
	cache := strings.TrimSpace(run(t, "go", "env", "GOMODCACHE"))
	const module = "github.com/millrace-mq/millrace"
	install := exec.Command("go", "install", "-trimpath", module+"/cmd/millrace@"+commit)
	install.Dir = dir // outside of any module
	install.Env = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+bin, "GOPRIVATE="+module, "GOSUMDB=off",
		"GOPROXY=file://"+filepath.ToSlash(cache)+"/cache/download", "GIT_ALLOW_PROTOCOL=file",
		"GIT_CONFIG_COUNT=2", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"GIT_CONFIG_KEY_1=safe.directory", "GIT_CONFIG_VALUE_1=*")
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}
	binary := filepath.Join(bin, "millrace")
	want := commit[:12]
	if number := sourceVersion(t); run(t, "git", "tag", "--points-at", commit, "v"+number) != "" {
		want = " " + number + "\n"
	}
	if said := run(t, binary, "version"); !strings.HasPrefix(said, "millrace ") || !strings.Contains(said, want) {
		t.Errorf("the broker says %q, and not its tag or commit %q", said, want)
	}

	broker := brokertest.StartWrapped(t, nil, binary, filepath.Join(dir, "data"))
	wantMessageCarried(t, broker.Connect(t).Conn)
	t.Run("its threads have more timer slack", func(t *testing.T) { wantRelaxedTimers(t, broker.PID()) })
}

// The tag exists only in a temporary repository. The clone is compiled as a release is, so after release(t) it only has to link.
func TestInstallOfATagFromAGitURLGivesThatVersion(t *testing.T) {
	t.Parallel()
	release(t)
	origin, clone, bin, number := t.TempDir(), t.TempDir(), t.TempDir(), sourceVersion(t)
	run(t, "git", "clone", "--bare", "--shared", "../..", origin)
	run(t, "git", "--git-dir", origin, "update-ref", "refs/tags/v"+number, "HEAD")
	run(t, "git", "clone", "--depth=1", "--branch", "v"+number, "file://"+origin, clone)
	run(t, "env", "CGO_ENABLED=0", "GOBIN="+bin,
		"go", "install", "-C", clone, "-buildvcs=auto", // the default, which a machine's GOFLAGS may turn off
		"-trimpath", "-pgo=cmd/millrace/broker.pgo", "-gcflags=all=-dwarf=false", "./cmd/millrace")
	if err := os.RemoveAll(clone); err != nil {
		t.Fatal(err)
	}

	binary := filepath.Join(bin, "millrace")
	if said := run(t, binary, "version"); said != "millrace "+number+"\n" {
		t.Errorf("the broker says %q, want version %s", said, number)
	}
	broker := brokertest.StartWrapped(t, nil, binary, filepath.Join(t.TempDir(), "data"))
	wantMessageCarried(t, broker.Connect(t).Conn)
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
			lane.Unsupported(t, "only root may look")
		}
		if err != nil || string(slack) == "50000\n" {
			t.Errorf("thread %s: %q ns, %v", thread.Name(), slack, err)
		}
	}
}
