package checks

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// compiledAgain lists the packages that Go may compile again for the tests of another. The external tests of these packages need both an
// export_test.go and a running broker.
var compiledAgain = map[string][]string{
	"server/internal/broker":            {"server/internal/rigs/coretest"},
	"server/internal/cluster":           {"server/internal/cluster/replicas", "server/internal/rigs/simtest"},
	"server/internal/cluster/replicas":  {"server/internal/rigs/simtest"},
	"server/internal/frontend/amqp091":  {"server/internal/frontend/amqpmux"},
	"server/internal/bridge/federation": {"server", "server/internal/role", "server/rig"},
}

// An internal test file changes its package. So Go compiles again every package through which the external tests import that package.
func TestTestsDoNotCompileOtherPackagesAgain(t *testing.T) {
	imports, testImports, hasInternalTests := map[string][]string{}, map[string][]string{}, map[string]bool{}
	for _, f := range goFiles(t) {
		into := imports
		if f.test {
			into = testImports
			if !strings.HasSuffix(f.syntax.Name.Name, "_test") {
				hasInternalTests[f.dir] = true
			}
		}
		for _, name := range f.imports() {
			if dir, ours := strings.CutPrefix(name, module+"/"); ours && !slices.Contains(into[f.dir], dir) {
				into[f.dir] = append(into[f.dir], dir)
			}
		}
	}
	for dir := range hasInternalTests {
		if again := packagesBetween(imports, testImports[dir], dir); !slices.Equal(again, compiledAgain[dir]) {
			t.Errorf("the tests of %s compile %v again, want %v; move its external tests to a folder of their own, or do without internal ones",
				dir, again, compiledAgain[dir])
		}
	}
}

// packagesBetween returns the packages on all paths of imports from the roots to target, sorted and without target.
func packagesBetween(imports map[string][]string, roots []string, target string) []string {
	reaches := map[string]bool{target: true}
	var visit func(dirs []string) bool
	visit = func(dirs []string) (found bool) {
		for _, dir := range dirs {
			if _, seen := reaches[dir]; !seen {
				reaches[dir] = visit(imports[dir])
			}
			found = found || reaches[dir]
		}
		return found
	}
	visit(roots)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(reaches)), func(dir string) bool { return dir == target || !reaches[dir] })
}
