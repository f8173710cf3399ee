package main

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestChangesReachTheirDependants(t *testing.T) {
	in := func(dirs ...string) (names []string) {
		for _, dir := range dirs {
			names = append(names, module+"/"+dir)
		}
		return names
	}
	g := graph{}
	for dir, p := range map[string]goPackage{
		"log": {}, "log/inner": {}, "store": {Deps: in("log")}, "rule": {XTestImports: in("store")}, "user": {Deps: in("rule")},
	} {
		p.ImportPath = in(dir)[0]
		g[p.ImportPath] = p
	}
	for file, want := range map[string][2][]string{
		"log/a.go":            {in("log"), in("rule", "store")},
		"log/embedded/a.html": {in("log"), in("rule", "store")},
		"log/a_test.go":       {in("log"), nil},
		"log/testdata/a":      {in("log"), nil},
		"log/inner/a.go":      {in("log/inner"), nil},
		"README.md":           {},
		"go.mod":              {nil, in("log", "log/inner", "rule", "store", "user")},
	} {
		changed, dependants := g.affectedBy([]string{file})
		if !slices.Equal(slices.Sorted(maps.Keys(changed)), want[0]) || !slices.Equal(slices.Sorted(maps.Keys(dependants)), want[1]) {
			t.Errorf("%s: changed %v, dependants %v", file, changed, dependants)
		}
	}
}

func TestFoldersNameTheirLanes(t *testing.T) {
	for file, want := range map[string]string{
		"LICENSE":                          "rules lint",
		"walrus/a.go":                      "rules lint",
		"wal/append.go":                    "rules lint unit e2e race storage",
		"server/internal/cluster/peer/a.c": "rules lint e2e race cluster matrix upgrade",
	} {
		if got := strings.Join(lanesFor([]string{file}), " "); got != want {
			t.Errorf("%s needs %q, want %q", file, got, want)
		}
	}
}

func TestLanesAndTheirFoldersExist(t *testing.T) {
	t.Chdir("../../..")
	script, err := os.ReadFile(".ci/run")
	if err != nil {
		t.Fatal(err)
	}
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	for _, lane := range lanes {
		if !strings.Contains(string(script), "\nlane-"+lane.name+"() {") {
			t.Errorf(".ci/run has no lane %s", lane.name)
		}
		for path := range strings.FieldsSeq(lane.paths) {
			if !exists(path) && !exists("server/internal/"+path) {
				t.Errorf("lane %s names %s, which is not there", lane.name, path)
			}
		}
	}
}
