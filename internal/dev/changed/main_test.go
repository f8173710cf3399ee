package main

import (
	"maps"
	"slices"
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
