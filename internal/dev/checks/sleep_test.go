package checks

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// A test that sleeps is slow when it works and fails when the machine is busy. Inside a synctest bubble time is fake,
// and a sleep costs nothing.
//
// Some tests have no event to wait for, such as one that counts wakeups in a period of real time. Such a line ends
// with "// pause: " and the reason.
func TestNoTestSleeps(t *testing.T) {
	packages := map[string][]goFile{}
	for _, f := range goFiles(t) {
		if f.test {
			packages[f.dir] = append(packages[f.dir], f)
		}
	}
	for _, files := range packages {
		for _, at := range sleeps(files) {
			t.Errorf("%s sleeps; wait for the event, or use testing/synctest", at)
		}
	}
}

func TestSleepsAreRecognized(t *testing.T) {
	const helpers = `package p
		func inBubble(f func()) { synctest.Test(t, func(*testing.T) { f() }) }
		func inBubbleToo(f func()) { inBubble(f) }`
	for body, want := range map[string]int{
		"time.Sleep(d)":                         1,
		"<-time.After(d)":                       1,
		"_ = <-(time.After(d))":                 1,
		"<-time.Tick(d)":                        1,
		"<-time.NewTimer(d).C":                  1,
		"<-time.NewTicker(d).C":                 1,
		"for range time.Tick(d) {}":             1,
		"timer := time.NewTimer(d); <-timer.C":  1,
		"var later = time.After(d); <-later":    1,
		"select { case <-time.After(d): }":      1,
		"go func() { <-time.After(d) }()":       1,
		"inBubble(f); <-time.After(d)":          1,
		"<-time.After(d) // pause:":             1,
		"<-time.After(d) // pause: counts idle": 0,
		"<-done":                                0,

		"select { case <-done: <-time.After(d); case <-other: }": 1,
		"select { case <-done: case <-time.After(d): }":          0,
		"select { case <-done: case now := <-time.After(d): }":   0,
		"end := time.After(d); select { case <-end: default: }":  0,
		"synctest.Test(t, func(*testing.T) { <-time.After(d) })": 0,
		"inBubbleToo(func() { time.Sleep(d); <-time.After(d) })": 0,
		"time.Sleep(d); synctest.Wait()":                         0,
		"time.Sleep(d); inBubble(func() { synctest.Wait() })":    1,
	} {
		var files []goFile
		for _, text := range []string{helpers, "package p\nfunc f() {\n" + body + "\n}"} {
			fset := token.NewFileSet()
			syntax, err := parser.ParseFile(fset, "p_test.go", text, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, goFile{syntax: syntax, fset: fset})
		}
		if got := sleeps(files); len(got) != want {
			t.Errorf("%s: found %d sleeps, want %d", body, len(got), want)
		}
	}
}

// sleeps returns the places where the test files of one package pause outside a bubble and give no reason.
func sleeps(files []goFile) (found []token.Position) {
	openers := bubbleOpeners(files)
	for _, f := range files {
		excused := map[int]bool{}
		for _, group := range f.syntax.Comments {
			for _, comment := range group.List {
				if strings.HasPrefix(comment.Text, "// pause: ") {
					excused[f.fset.Position(comment.Pos()).Line] = true
				}
			}
		}
		for _, declaration := range f.syntax.Decls {
			for _, pos := range pauses(declaration, openers) {
				if at := f.fset.Position(pos); !excused[at.Line] {
					found = append(found, at)
				}
			}
		}
	}
	return found
}

// pauses returns the places where a declaration waits for nothing but the clock, outside a bubble.
func pauses(declaration ast.Decl, openers map[string]bool) (found []token.Pos) {
	timers := timerNames{}
	timeouts := map[ast.Node]bool{} // cases of selects that have another case
	ast.Inspect(declaration, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			return !slices.ContainsFunc(n.List, isBubbleWait)
		case *ast.CallExpr:
			if isCall(n, "time", "Sleep") {
				found = append(found, n.Pos())
			}
			return !opensBubble(n, openers)
		case *ast.SelectStmt:
			for _, clause := range n.Body.List {
				if comm := clause.(*ast.CommClause).Comm; comm != nil && len(n.Body.List) > 1 {
					timeouts[comm] = true
				}
			}
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				timers.assign(n.Lhs[i], value)
			}
		case *ast.ValueSpec:
			for i, value := range n.Values {
				timers.assign(n.Names[i], value)
			}
		case *ast.RangeStmt:
			if timers.isTimer(n.X) {
				found = append(found, n.Pos())
			}
		case *ast.UnaryExpr:
			if n.Op == token.ARROW && timers.isTimer(n.X) {
				found = append(found, n.Pos())
			}
		}
		return !timeouts[n]
	})
	return found
}

// timerNames records which variables hold a timer, a ticker or the channel of one.
type timerNames map[string]bool

func (names timerNames) assign(variable, value ast.Expr) {
	if name, ok := variable.(*ast.Ident); ok {
		names[name.Name] = names.isTimer(value)
	}
}

func (names timerNames) isTimer(e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return names[e.Name]
	case *ast.SelectorExpr:
		return e.Sel.Name == "C" && names.isTimer(e.X)
	case *ast.CallExpr:
		return isCall(e, "time", "After") || isCall(e, "time", "Tick") || isCall(e, "time", "NewTimer") || isCall(e, "time", "NewTicker")
	}
	return false
}

// isBubbleWait reports whether s calls synctest.Wait. That call panics outside a bubble, so its block runs inside one.
func isBubbleWait(s ast.Stmt) bool {
	statement, ok := s.(*ast.ExprStmt)
	if !ok {
		return false
	}
	call, ok := statement.X.(*ast.CallExpr)
	return ok && isCall(call, "synctest", "Wait")
}

// bubbleOpeners returns the names of the functions that call synctest.Test, directly or through each other.
func bubbleOpeners(files []goFile) map[string]bool {
	openers := map[string]bool{}
	for known := -1; known < len(openers); {
		known = len(openers)
		for _, f := range files {
			for _, declaration := range f.syntax.Decls {
				function, ok := declaration.(*ast.FuncDecl)
				if !ok || function.Recv != nil {
					continue
				}
				for n := range ast.Preorder(function) {
					if call, ok := n.(*ast.CallExpr); ok && opensBubble(call, openers) {
						openers[function.Name.Name] = true
					}
				}
			}
		}
	}
	return openers
}

func opensBubble(call *ast.CallExpr, openers map[string]bool) bool {
	name, ok := call.Fun.(*ast.Ident)
	return ok && openers[name.Name] || isCall(call, "synctest", "Test")
}
