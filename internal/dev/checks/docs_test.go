package checks

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

func TestLinksInDocsResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^()\s]+)\)`)
	for _, name := range files(t) {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, found := range link.FindAllStringSubmatch(read(t, name), -1) {
			target, heading, _ := strings.Cut(found[1], "#")
			if strings.Contains(target, ":") { // another site
				continue
			}
			to := name
			if target != "" {
				to = path.Join(path.Dir(name), target)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s links to %s, which is not there", name, found[1])
			} else if heading != "" && !slices.Contains(headings(read(t, to)), heading) {
				t.Errorf("%s links to %s, which has no such heading", name, found[1])
			}
		}
	}
}

// headings are the names by which links find the headings of a page.
func headings(page string) (names []string) {
	for _, line := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(page, -1) {
		names = append(names, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, line[1]))
	}
	return names
}

// ARCHITECTURE.md has the import table for readers, layout_test.go for the compiler's sake: they say the same.
func TestArchitectureHasTheImportTable(t *testing.T) {
	const page = "ARCHITECTURE.md"
	shown := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z0-9/]+)` \\| [^|]*\\? \\| ?([^|]*?) ?\\|$").FindAllStringSubmatch(read(t, page), -1) {
		shown[row[1]] = row[2]
	}
	for name, row := range importTable {
		var imports []string
		for _, imported := range row.ours {
			imports = append(imports, path.Base(imported))
		}
		slices.Sort(imports)
		want := strings.Join(imports, ", ")
		if got, ok := shown[name]; !ok {
			t.Errorf("%s has no row | `%s` | its question? | %s |", page, name, want)
		} else if got != want {
			t.Errorf("%s says that %s imports %q; layout_test.go allows %q", page, name, got, want)
		}
		delete(shown, name)
	}
	for name := range shown {
		t.Errorf("%s has a row for %s, and layout_test.go none", page, name)
	}
}

// Pages name a file of Go as `folder/file.go`, and what it declares behind it: `folder/file.go`: `Name`, `other`.
func TestPagesNameWhatIsThere(t *testing.T) {
	file := regexp.MustCompile("`([a-z0-9_]+/[a-z0-9_/]+\\.go)`(?:: ((?:`\\w+`(?:, )?)+))?")
	for _, page := range []string{"ARCHITECTURE.md", "CONTRIBUTING.md"} {
		named := file.FindAllStringSubmatch(read(t, page), -1)
		if len(named) == 0 {
			t.Errorf("%s names no file: this test looks for the wrong thing", page)
		}
		for _, found := range named {
			name := found[1]
			if _, err := os.Stat(name); err != nil {
				name = path.Join("server/internal", name)
			}
			syntax, err := parser.ParseFile(token.NewFileSet(), filepath.FromSlash(name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Errorf("%s names %s: %v", page, found[1], err)
				continue
			}
			declared := declaredIn(syntax)
			for _, one := range regexp.MustCompile(`\w+`).FindAllString(found[2], -1) {
				if !slices.Contains(declared, one) {
					t.Errorf("%s looks for %s in %s, which does not declare it", page, one, found[1])
				}
			}
		}
	}
}

func TestGuaranteesNameTestsThatExist(t *testing.T) {
	var sources strings.Builder
	for _, root := range []string{"internal", "server", "tools"} {
		err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Name() == "node_modules" {
				return fs.SkipDir
			}
			if strings.HasSuffix(name, "_test.go") {
				sources.WriteString(read(t, name))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	named := regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(read(t, "docs/guarantees.md"), -1)
	if len(named) == 0 {
		t.Error("the page names no test")
	}
	for _, name := range named {
		if !strings.Contains(sources.String(), "func "+name+"(") {
			t.Errorf("there is no %s", name)
		}
	}
}

// declaredIn lists the functions, methods, types, constants and variables of a file.
func declaredIn(file *ast.File) (names []string) {
	for _, declaration := range file.Decls {
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			names = append(names, d.Name.Name)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					names = append(names, s.Name.Name)
				case *ast.ValueSpec:
					for _, name := range s.Names {
						names = append(names, name.Name)
					}
				}
			}
		}
	}
	return names
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
