//go:build linux

package packaging_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// callsOf runs a container's command, and returns how it has called millrace. In wget's place, the peers that are ready answer.
func callsOf(t *testing.T, command manifest, ready string, env ...string) string {
	t.Helper()
	stubs := t.TempDir()
	for name, script := range map[string]string{
		"millrace": `echo "$*" >>"$0.calls"; [ "$1" != "$FAILS" ]`,
		"wget":     `for url; do :; done; [ "$url" = "http://` + ready + `:15692/health/ready" ]`,
	} {
		if err := os.WriteFile(filepath.Join(stubs, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	scripts, _ := filepath.Abs("container/scripts")
	cmd := exec.Command("sh", filepath.Join(scripts, "docker-entrypoint.sh"))
	for _, arg := range command.items() {
		cmd.Args = append(cmd.Args, arg.value.(string))
	}
	cmd.Env = append(env, "PATH="+stubs+":"+scripts+":/usr/bin:/bin")
	out, err := cmd.CombinedOutput()
	if failing := strings.Contains(strings.Join(env, " "), "FAILS="); (err != nil) != failing {
		t.Errorf("%v: %v\n%s", cmd, err, out)
	}
	calls, _ := os.ReadFile(filepath.Join(stubs, "millrace.calls")) // there may be none
	return string(calls)
}

func TestContainersRestoreBeforeTheyStart(t *testing.T) {
	const to, restore = "MILLRACE_BACKUP_TO=s3://b/p", "restore --if-needed -- s3://b/p\n"
	single := readManifests(t, "container/compose.yaml")["<nil>/<nil>"].at("services.millrace.command")
	first := readManifests(t, "container/cluster.yaml")["<nil>/<nil>"].at("services.mq-1.command")
	pod := readManifests(t, "kubernetes/millrace.yaml")["StatefulSet/millrace"].at("spec.template.spec")
	before := pod.at("initContainers.0.args")
	for name, c := range map[string]struct{ got, want string }{
		"no backup is set":      {callsOf(t, single, ""), "serve\n"},
		"a backup is set":       {callsOf(t, single, "", to), restore + "serve\n"},
		"with a key":            {callsOf(t, single, "", to, "MILLRACE_BACKUP_KEY_FILE=/k"), "restore --if-needed --key-file /k -- s3://b/p\nserve\n"},
		"the restore fails":     {callsOf(t, single, "", to, "FAILS=restore"), restore},
		"the cluster is gone":   {callsOf(t, first, "", to), restore + "serve\n"},
		"the cluster runs":      {callsOf(t, first, "mq-3", to), "serve\n"},
		"the first pod":         {callsOf(t, before, "", to, "POD_NAME=millrace-0"), restore},
		"another pod":           {callsOf(t, before, "", to, "POD_NAME=millrace-1"), ""},
		"the other pods run":    {callsOf(t, before, "millrace-1.millrace-peers", to, "POD_NAME=millrace-0"), ""},
		"the restore's volume":  {pod.text("initContainers.0.volumeMounts.0"), pod.text("containers.0.volumeMounts.0")},
		"the restore's secrets": {pod.text("initContainers.0.envFrom"), pod.text("containers.0.envFrom")},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %q, want %q", name, c.got, c.want)
		}
	}
}

func TestAContainersFirstStartNeedsAPreparedTarget(t *testing.T) {
	binary, programs, target := brokertest.Binary(t), t.TempDir(), t.TempDir()
	if err := os.Symlink(binary, filepath.Join(programs, "millrace")); err != nil {
		t.Fatal(err)
	}
	scripts, _ := filepath.Abs("container/scripts")
	env := []string{"PATH=" + programs + ":" + scripts + ":/usr/bin:/bin", "MILLRACE_DATA=" + t.TempDir(), "MILLRACE_BACKUP_TO=" + target}
	want := func(code int, text string, args ...string) {
		t.Helper()
		cmd := exec.Command("sh", append([]string{filepath.Join(scripts, "docker-entrypoint.sh")}, args...)...)
		cmd.Env = env
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
			t.Fatalf("%q: %v, want the exit code %d and %q:\n%s", args, err, code, text, out)
		}
	}

	const composeRun = "docker compose run --rm millrace "
	manual, err := os.ReadFile("../../docs/reference/container.md")
	_, documented, found := strings.Cut(string(manual), composeRun)
	if !found {
		t.Fatalf("the manual lacks %q: %v", composeRun, err)
	}
	documented, _, _ = strings.Cut(documented, "\n")

	want(1, "millrace target init "+target, "restore-if-needed.sh")
	want(0, target, strings.Fields(strings.Replace(documented, "/var/lib/millrace-backup", target, 1))...)
	want(0, "nothing was restored", "restore-if-needed.sh")
}

// toolsOfImage returns a folder with the image's wget and timeout. It is empty if BusyBox is not installed.
func toolsOfImage(t *testing.T) string {
	t.Helper()
	tools := t.TempDir()
	if busybox, err := exec.LookPath("busybox"); err == nil {
		for _, name := range []string{"wget", "timeout"} {
			if err := os.Symlink(busybox, filepath.Join(tools, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return tools
}

func TestTheImagesWgetFindsARunningCluster(t *testing.T) {
	brokertest.SkipIfShort(t)
	peer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer peer.Close()
	script, err := os.ReadFile("container/scripts/restore-if-needed.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", strings.ReplaceAll(string(script), ":15692", ""), "sh", peer.Listener.Addr().String())
	cmd.Env = []string{"PATH=" + toolsOfImage(t) + ":/usr/bin:/bin", "MILLRACE_BACKUP_TO=" + t.TempDir()}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "the cluster is running") {
		t.Errorf("%v: %s", err, out)
	}
}
