package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// maxPattern keeps the value of -run below Linux's limit of 128 KiB for one argument.
const maxPattern = 120 << 10

// omitPassed returns the commands that run the tests of c, except those that are listed in a file and have only one size.
//
// It names the tests to run, not those to skip. A pattern applies to all packages, so a name that two of them share can then only cause
// a needless run.
func omitPassed(c command, file string, out io.Writer) ([]command, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return []command{c}, nil
	} else if err != nil {
		return nil, err
	}
	passed := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		passed[strings.TrimSpace(line)] = true
	}
	var packages []string
	needed, omitted := map[string][]string{}, 0
	for _, pkg := range c.packages {
		tests, err := findTests(pkg)
		if err != nil || len(tests) == 0 { // `go test` knows what to say about a pattern or a syntax error
			return []command{c}, nil
		}
		for name, sized := range tests {
			if sized || !passed[testID{pkg, name}.String()] {
				needed[pkg] = append(needed[pkg], name)
			} else {
				omitted++
			}
		}
		if len(needed[pkg]) > 0 && !slices.Contains(packages, pkg) {
			packages = append(packages, pkg)
		}
	}
	fmt.Fprintf(out, "leaving out %d tests that have just passed and have only one size; %d packages remain\n", omitted, len(packages))
	return selecting(c, packages, needed), nil
}

// selecting returns the commands that run the needed tests of some packages.
func selecting(c command, packages []string, needed map[string][]string) []command {
	if len(packages) == 0 {
		return nil
	}
	var names []string
	for _, pkg := range packages {
		names = append(names, needed[pkg]...)
	}
	slices.Sort(names)
	pattern := "^(" + strings.Join(slices.Compact(names), "|") + ")$"
	if half := len(packages) / 2; len(pattern) > maxPattern && half > 0 {
		return append(selecting(c, packages[:half], needed), selecting(c, packages[half:], needed)...)
	}
	c.packages, c.flags = packages, append(slices.Clone(c.flags), "-run", pattern)
	return []command{c}
}

// findTests returns the tests, fuzz targets and examples of a folder, each with whether its work may depend on the size of the run.
//
// A declaration is sized if it asks for the size, or mentions the name of a sized declaration in the folder's test files. Names are not
// resolved, which errs on the side of running a test again. Other files may use the size only to skip a test: see internal/dev/checks.
func findTests(dir string) (map[string]bool, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	g := mentions{users: map[string][]string{}}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		g.addFile(file)
	}
	g.addMethods()
	sized := map[string]bool{}
	for todo := []string{theSize}; len(todo) > 0; todo = todo[1:] {
		if !sized[todo[0]] {
			sized[todo[0]] = true
			todo = append(todo, g.users[todo[0]]...)
		}
	}
	tests := map[string]bool{}
	for _, name := range g.tests {
		tests[name] = sized[name] || sized["TestMain"] || sized["init"]
	}
	return tests, nil
}

// theSize stands for every way to learn the size of the run. It is no identifier.
const theSize = "the size"

// mentions is a graph of the names in a folder's test files.
type mentions struct {
	users        map[string][]string // for each name, the declarations that mention it
	tests, types []string
	methods      []*ast.FuncDecl
}

func (g *mentions) addFile(file *ast.File) {
	for _, spec := range file.Imports {
		if base := path.Base(strings.Trim(spec.Path.Value, `"`)); base == "testsize" || base == "rapid" {
			if spec.Name != nil {
				base = spec.Name.Name
			}
			g.users[theSize] = append(g.users[theSize], base)
		}
	}
	for _, decl := range file.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			g.addFunc(d)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					g.add(s.Name.Name, s)
					g.types = append(g.types, s.Name.Name)
				case *ast.ValueSpec:
					for _, name := range s.Names {
						g.add(name.Name, s)
					}
				}
			}
		}
	}
}

func (g *mentions) addFunc(d *ast.FuncDecl) {
	name := d.Name.Name
	if d.Recv != nil {
		g.methods = append(g.methods, d)
		return
	}
	g.add(name, d)
	if name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example")) {
		g.tests = append(g.tests, name)
	}
}

// addMethods counts each method as a part of its type, because an interface can call it without its name. A value of a type that is
// declared elsewhere needs no mention of that type, so such a method stands for itself.
func (g *mentions) addMethods() {
	for _, d := range g.methods {
		user := d.Name.Name
		for n := range ast.Preorder(d.Recv.List[0].Type) {
			if receiver, ok := n.(*ast.Ident); ok && slices.Contains(g.types, receiver.Name) {
				user = receiver.Name
				break
			}
		}
		g.add(user, d)
	}
}

func (g *mentions) add(user string, decl ast.Node) {
	if user == "_" {
		return
	}
	for n := range ast.Preorder(decl) {
		switch n := n.(type) {
		case *ast.Ident:
			g.users[n.Name] = append(g.users[n.Name], user)
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && x.Name == "testing" && n.Sel.Name == "Short" {
				g.users[theSize] = append(g.users[theSize], user)
			}
		}
	}
}
