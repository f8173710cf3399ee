package checks

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/millrace-mq/millrace"
	root   = "../../.."
)

var repository = os.DirFS(root)

// goFile is one file of ours. path and dir are relative to the repository, with slashes.
type goFile struct {
	path, dir string
	test      bool
	text      []byte
	syntax    *ast.File
	fset      *token.FileSet
}

func (f *goFile) imports() (names []string) {
	for _, spec := range f.syntax.Imports {
		names = append(names, strings.Trim(spec.Path.Value, `"`))
	}
	return names
}

// within reports whether dir is one of the folders, or below one.
func within(dir string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(dir+"/", folder+"/") })
}

// parsedFiles caches the result of goFiles. The tests that call goFiles do not run in parallel.
var parsedFiles []goFile

func goFiles(t *testing.T) []goFile {
	t.Helper()
	if parsedFiles != nil {
		return parsedFiles
	}
	var found []goFile
	fset := token.NewFileSet()
	for _, name := range files(t) {
		dir := path.Dir(name)
		if path.Ext(name) != ".go" || dir == "internal/dev/checks" { // these tests hold the strings that they look for
			continue
		}
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		syntax, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, goFile{name, dir, strings.HasSuffix(name, "_test.go"), text, syntax, fset})
	}
	if len(found) == 0 {
		t.Fatal("no Go file found")
	}
	parsedFiles = found
	return found
}

// files lists the repository's files: not what tools and brokers leave behind, not other modules.
func files(t *testing.T) []string {
	t.Helper()
	var names []string
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // something temporary
			return nil
		}
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			if entry.Type().IsRegular() {
				names = append(names, name)
			}
			return nil
		}
		switch entry.Name() {
		case ".git", "bin", "millrace-data", "testdata", "node_modules":
			return fs.SkipDir
		}
		if _, err := fs.Stat(repository, path.Join(name, "go.mod")); err == nil && name != "." {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
