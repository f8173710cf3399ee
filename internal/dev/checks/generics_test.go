package checks

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// Go compiles the methods of a generic type again in every package that can reach it through fields and method signatures. Some 40
// packages and their tests can reach the broker's types, so one field of a large generic type can double the time of a build.
func TestImportersOfBrokerDoNotCompileLargeGenericTypes(t *testing.T) {
	const importer = "server/internal/frontend/amqpmux"
	compiled := readArchive(t, archives(t, importer)[importer])
	for _, receiver := range []string{"router.(*topicMatcher[", "btreemap.(*node[", "pebble/v2/internal/manifest.(*node["} {
		if strings.Contains(compiled, receiver) {
			t.Errorf("%s compiles the methods of %s…]); hide the type that leads to it behind an interface", importer, receiver)
		}
	}
}

// The log tools are exempt, because history.Topology returns its router.
func TestOnlyThreePackagesOfTheServerCompileTheRouter(t *testing.T) {
	owners := map[string]bool{"server/internal/state": true, "server/internal/broker/intake": true, "server/internal/broker/past": true}
	method := regexp.MustCompile(`/router\.\(\*(\w+)\[go\.shape`)
	for dir, archive := range archives(t, "server") {
		if !within(dir, "server") {
			continue
		}
		found := ""
		for _, m := range method.FindAllStringSubmatch(readArchive(t, archive), -1) {
			if m[1] != "Router" { // an inlined call names Router too; a package that compiles it also has its parts
				found = m[1]
			}
		}
		if found != "" && !owners[dir] {
			t.Errorf("%s compiles the methods of router.%s; hide the type that leads to it, as state.Router does", dir, found)
		} else if found == "" && owners[dir] {
			t.Errorf("%s no longer compiles the router, or this test looks for the wrong thing", dir)
		}
	}
}

// archives compiles a package. It returns the compiler's output file for that package and each of its dependencies.
func archives(t *testing.T, dir string) map[string]string {
	t.Helper()
	out, err := exec.Command("go", "list", "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}", module+"/"+dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	paths := map[string]string{}
	for line := range strings.Lines(string(out)) {
		name, path, _ := strings.Cut(strings.TrimSpace(line), " ")
		paths[strings.TrimPrefix(name, module+"/")] = path
	}
	return paths
}

func readArchive(t *testing.T, path string) string {
	t.Helper()
	compiled, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(compiled)
}
