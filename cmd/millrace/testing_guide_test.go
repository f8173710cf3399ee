package main_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// testingExample returns the first block in a language from the guide to testing.
func testingExample(t *testing.T, language string) string {
	t.Helper()
	_, rest, found := strings.Cut(readPage(t, "docs/testing.md"), "```"+language+"\n")
	if !found {
		t.Fatalf("the guide has no example in %s", language)
	}
	example, _, _ := strings.Cut(rest, "```")
	return example
}

func TestTestingGuideInAnotherGoModule(t *testing.T) {
	t.Parallel()
	checkout, err := filepath.Abs(repositoryRoot)
	check(t, err)
	// 'go mod tidy' would download the whole module graph. With our go.mod and go.sum and an explicit requirement,
	// Go loads only the modules that it compiles, and building this test has cached those.
	const require = "go mod edit -require github.com/millrace-mq/millrace@v0.0.0"
	steps := strings.NewReplacer("../millrace", `"$0"`, "go mod tidy", require).Replace(testingExample(t, "sh"))
	cmd := exec.Command("sh", "-ec", `cp "$0"/go.mod "$0"/go.sum .; go mod edit -module shop; `+steps, checkout)
	// With -trimpath, Go's build cache does not serve our packages to another module. They compile faster without optimisation.
	flags := os.Getenv("GOFLAGS") + " '-gcflags=github.com/millrace-mq/millrace/...=-N -l -dwarf=false'"
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "GOPROXY=off", "GOFLAGS="+flags)
	check(t, os.WriteFile(filepath.Join(cmd.Dir, "shop_test.go"), []byte(testingExample(t, "go")), 0o600))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestTestingGuideInPython(t *testing.T) {
	brokertest.SkipIfShort(t)
	const python = "/usr/bin/python3" // it can import Debian's pika
	if exec.Command(python, "-c", "import pika").Run() != nil {
		t.Skip("python3-pika is not installed")
	}
	wantTempFolderEmptied(t)
	// TestMain has put millrace on the PATH.
	if out, err := exec.Command(python, "-c", testingExample(t, "python")).CombinedOutput(); err != nil || !strings.Contains(string(out), "Ran 1 test") {
		t.Errorf("%v: %s", err, out)
	}
}
