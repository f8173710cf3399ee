package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestTheBridgesOfTheManualWork(t *testing.T) {
	t.Parallel()
	testBridgesPage(t, brokertest.StartSite(t, nil))
}

// bridgeExamples returns the shell examples of docs/bridges.md, with the test's addresses in place of the page's.
func bridgeExamples(t *testing.T, branch, hq *brokertest.Site) (scripts []string) {
	page, err := os.ReadFile("../../docs/bridges.md")
	check(t, err)
	hosts := strings.NewReplacer("hq.example.com", hq.AMQP, "127.0.0.1:15672", branch.HTTP)
	for _, example := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		script := hosts.Replace(example[1])
		for _, host := range regexp.MustCompile(`://(?:[^@/\s"]*@)?([^/\s"?']+)`).FindAllStringSubmatch(script, -1) {
			if host[1] != hq.AMQP && host[1] != branch.HTTP {
				t.Fatalf("an example would connect to %s, which is not a broker of this test", host[1])
			}
		}
		scripts = append(scripts, script)
	}
	return scripts
}

// testBridgesPage runs every example of the page in order, and uses the bridge that each creates.
func testBridgesPage(t *testing.T, hq *brokertest.Site) {
	const count, size = 20, 16
	needsProgram(t, "curl")
	branch, dir := brokertest.StartSite(t, nil), t.TempDir()
	logLinksOnFailure(t, branch, "/")
	hq.Put(t, "/api/users/branch", jsonObject{"password": "secret", "tags": ""})
	hq.Put(t, "/api/permissions/%2F/branch", jsonObject{"configure": ".*", "write": ".*", "read": ".*"})
	scripts := bridgeExamples(t, branch, hq)
	runNext := func() string {
		t.Helper()
		if len(scripts) == 0 {
			t.Fatal("the page has too few examples")
		}
		sh := exec.Command("sh", "-ec", scripts[0])
		sh.Dir, sh.Env = dir, []string{"PATH=" + filepath.Dir(brokertest.Binary(t)) + ":" + os.Getenv("PATH"), "HOME=" + dir, "MILLRACE_DATA=" + branch.Millrace.Dir}
		out, err := sh.CombinedOutput()
		if err != nil || strings.Contains(string(out), "secret") {
			t.Fatalf("%s\nerror: %v, output:\n%s", scripts[0], err, out)
		}
		scripts = scripts[1:]
		return string(out)
	}
	here, there := branch.Connect(t, "/"), hq.Connect(t, "/")
	for _, queue := range []string{"sales", "deliveries", "jobs", "orders"} {
		here.Declare(queue, classicQueue)
		there.Declare(queue, classicQueue)
	}
	wantCarried := func(from, to *brokertest.Client, queue string) {
		t.Helper()
		fillNumbered(from, "", queue, count, size)
		wantEachOnce(to, queue, count, size)
	}

	runNext()
	wantCarried(here, there, "sales")
	runNext()
	wantCarried(there, here, "deliveries")

	runNext()
	there.Must(there.ExchangeDeclare("prices", "topic", true, false, false, false, nil))
	bindToTopic(here, "prices", "tea")
	awaitRoute(there, "prices", "tea", here, "prices")
	wantCarried(there, here, "jobs")
	runNext()
	wantCarried(there, here, "orders")

	listed := runNext()
	for _, name := range []string{"sales", "deliveries", "prices", "jobs", "orders"} {
		if !strings.Contains(listed, name) {
			t.Errorf("%s is not listed:\n%s", name, listed)
		}
	}
	wantCarried(here, there, "sales")
	if branch.Request("GET", "/api/parameters/shovel/%2F/deliveries", nil, nil) == nil {
		t.Error("the deleted shovel still exists")
	}
	if len(scripts) > 0 {
		t.Errorf("examples that were not run: %q", scripts)
	}
}
