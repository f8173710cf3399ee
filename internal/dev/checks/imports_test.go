package checks

import (
	"path"
	"slices"
	"strings"
	"testing"
)

const packageTable = "internal/dev/packages.md"

// importRule is a row of the package table.
type importRule struct{ allowed, forbidden []string }

func importRules(t *testing.T) map[string]importRule {
	rules := map[string]importRule{}
	for line := range strings.Lines(read(t, packageTable)) {
		if cells := strings.Split(strings.ReplaceAll(line, ",", ""), "|"); strings.HasPrefix(line, "| `") {
			rules[strings.Trim(cells[1], " `")] = importRule{strings.Fields(cells[3]), strings.Fields(cells[4])}
		}
	}
	return rules
}

// rowOf returns the name of a package's row: its own, or that of the nearest package above it within the same internal folder.
func rowOf(rules map[string]importRule, dir string) string {
	dir = strings.TrimPrefix(dir, "server/internal/")
	for d := dir; d != "." && path.Base(d) != "internal"; d = path.Dir(d) {
		if _, ok := rules[d]; ok {
			return d
		}
	}
	return dir
}

func TestPackagesImportOnlyWhatTheirRowsAllow(t *testing.T) {
	rules, unused := importRules(t), importRules(t)
	for _, f := range goFiles(t) {
		if f.test {
			continue
		}
		own := rowOf(rules, f.dir)
		rule, ok := rules[own]
		if !ok {
			t.Errorf("%s: package %s needs a row in %s", f.path, own, packageTable)
			continue
		}
		delete(unused, own)
		for _, name := range f.imports() {
			dir, ours := strings.CutPrefix(name, module+"/")
			if row := rowOf(rules, dir); slices.Contains(rule.forbidden, name) || ours && row != own && row != "internal/units" && !slices.Contains(rule.allowed, row) {
				t.Errorf("%s imports %s, which the row of %s in %s does not allow", f.path, dir, own, packageTable)
			}
		}
	}
	for name := range unused {
		t.Errorf("%s has a row for %s, which does not exist", packageTable, name)
	}
}

// testKits are the folders whose packages serve only tests. A kit that imports the tools or the server lies in their folder.
var testKits = []string{"internal/dev", "server/internal/rigs", "server/millracetest", "server/rig", "tools/logtest"}

func TestBinaryImportsNoTestKit(t *testing.T) {
	linked := []string{"cmd/millrace"}
	for i := 0; i < len(linked); i++ {
		for _, f := range goFiles(t) {
			if f.test || f.dir != linked[i] {
				continue
			}
			for _, name := range f.imports() {
				if dir, ours := strings.CutPrefix(name, module+"/"); ours && within(dir, testKits...) {
					t.Errorf("%s is part of the binary, and imports %s", f.path, dir)
				} else if ours && !slices.Contains(linked, dir) {
					linked = append(linked, dir)
				}
			}
		}
	}
	for _, f := range goFiles(t) {
		// Packaging has only scripts and their tests.
		if f.dir == "." || within(f.dir, "tools") && !slices.Contains(linked, f.dir) && !within(f.dir, "tools/packaging", "tools/logtest") {
			t.Errorf("%s is not part of the binary; move it to internal/dev", f.path)
		}
	}
}

// topLevel lists the folders at the root, lowest first.
var topLevel = []string{"segment", "router", "internal", "index", "wal", "tools", "server", "benchmarks", "cmd"}

func TestTopLevelFoldersImportOnlyDownward(t *testing.T) {
	height := func(dir string) int {
		top, _, _ := strings.Cut(dir, "/")
		return slices.Index(topLevel, top)
	}
	for _, f := range goFiles(t) {
		for _, name := range f.imports() {
			if dir, ours := strings.CutPrefix(name, module+"/"); ours && !f.test && height(dir) > height(f.dir) {
				t.Errorf("%s imports %s, which is above it in the order %v", f.path, dir, topLevel)
			}
		}
	}
}
