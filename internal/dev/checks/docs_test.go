package checks

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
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
			if _, err := fs.Stat(repository, to); err != nil {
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

// Pages name a Go file and its declarations like this: `folder/file.go`: `Name`, `other`.
func TestPagesNameCodeThatExists(t *testing.T) {
	file := regexp.MustCompile("`([a-z0-9_]+/[a-z0-9_/]+\\.go)`(?:: ((?:`\\w+`(?:, )?)+))?")
	for _, page := range []string{"ARCHITECTURE.md", "CONTRIBUTING.md", "internal/dev/code-index.md"} {
		named := file.FindAllStringSubmatch(read(t, page), -1)
		if len(named) == 0 {
			t.Errorf("%s names no file: this test looks for the wrong thing", page)
		}
		for _, found := range named {
			name := found[1]
			if _, err := fs.Stat(repository, name); err != nil {
				name = path.Join("server/internal", name)
			}
			syntax, err := parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, parser.SkipObjectResolution)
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
	for _, f := range goFiles(t) {
		sources.Write(f.text)
	}
	named := regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(read(t, "docs/spec/guarantees.md"), -1)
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
