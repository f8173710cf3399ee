package checks

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// Go compiles the methods of a generic type again in every package that can reach it through fields and method signatures. Some 40
// packages and their tests can reach the broker's types, so one field of a large generic type can double the time of a build.
func TestImportersOfBrokerDoNotCompileLargeGenericTypes(t *testing.T) {
	testsize.NeedsCompiler(t)
	const importer = "../../../server/internal/frontend/amqpmux"
	path, err := exec.Command("go", "list", "-export", "-f", "{{.Export}}", importer).Output()
	if err != nil {
		t.Fatal(err)
	}
	compiled, err := os.ReadFile(string(bytes.TrimSpace(path)))
	if err != nil {
		t.Fatal(err)
	}
	for _, receiver := range []string{"router.(*topicMatcher[", "btreemap.(*node[", "pebble/v2/internal/manifest.(*node["} {
		if bytes.Contains(compiled, []byte(receiver)) {
			t.Errorf("%s compiles the methods of %s…]); hide the type that leads to it behind an interface", importer, receiver)
		}
	}
}
