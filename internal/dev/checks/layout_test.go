package checks

import (
	"bytes"
	"go/ast"
	"io/fs"
	"path"
	"strings"
	"testing"
)

func TestEveryPackageIsDocumented(t *testing.T) {
	type state struct{ command, documented bool }
	packages := map[string]state{}
	for _, f := range goFiles(t) {
		if f.test {
			continue
		}
		s := packages[f.dir]
		s.command = f.syntax.Name.Name == "main"
		inPlace := s.command || path.Base(f.path) == "doc.go"
		s.documented = s.documented || inPlace && f.syntax.Doc != nil
		packages[f.dir] = s
	}
	for dir, s := range packages {
		if !s.documented && s.command {
			t.Errorf("command %s has no package comment", dir)
		} else if !s.documented {
			t.Errorf("package %s has no doc.go with a package comment", dir)
		}
	}
}

// The wall clock can jump, so TTLs, delays and timeouts must use Broker.Now.
func TestElapsedTimeIgnoresTheWallClock(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test || f.dir != "server/internal/broker" && !strings.HasPrefix(f.dir, "server/internal/frontend") {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			read, ok := n.(*ast.SelectorExpr)
			if !ok || read.Sel.Name != "UnixMilli" && read.Sel.Name != "UnixNano" {
				return true
			}
			if call, ok := read.X.(*ast.CallExpr); ok && isCall(call, "time", "Now") {
				t.Errorf("%s reads the wall clock; use Broker.Now", f.fset.Position(read.Pos()))
			}
			return true
		})
	}
}

func isCall(call *ast.CallExpr, pkg, name string) bool {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || selector.Sel.Name != name {
		return false
	}
	x, ok := selector.X.(*ast.Ident)
	return ok && x.Name == pkg
}

func TestNothingNamesAFolderBesideTheRepository(t *testing.T) {
	beside := []byte("../" + "shared")
	for _, name := range files(t) {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, beside) {
			t.Errorf("%s mentions %s, which is not part of the repository", name, beside)
		}
	}
}

// In "if f(); err != nil", a reader expects f to set err.
func TestNoBareCallInsideCondition(t *testing.T) {
	for _, f := range goFiles(t) {
		for n := range ast.Preorder(f.syntax) {
			var init ast.Stmt
			switch n := n.(type) {
			case *ast.IfStmt:
				init = n.Init
			case *ast.SwitchStmt:
				init = n.Init
			}
			if _, bare := init.(*ast.ExprStmt); bare {
				t.Errorf("%s: write the call as a statement of its own", f.fset.Position(init.Pos()))
			}
		}
	}
}
