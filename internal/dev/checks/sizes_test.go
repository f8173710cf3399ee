package checks

import (
	"go/ast"
	"slices"
	"testing"
)

// ../gotest reads a folder's test files to learn which tests have only one size. It would miss a size that another file chooses, and
// .ci/run would then never run the normal size.
func TestOnlyTestFilesChooseTheSize(t *testing.T) {
	harmless := []string{
		"internal/dev/testsize/testsize.go",
		"internal/dev/brokertest/binary.go",     // skips the test
		"internal/dev/smalldisk/disk.go",        // skips the test
		"server/internal/rigs/coretest/disk.go", // differs only in soak runs
	}
	for _, f := range goFiles(t) {
		if f.test || slices.Contains(harmless, f.path) {
			continue
		}
		for n := range ast.Preorder(f.syntax) {
			if call, ok := n.(*ast.CallExpr); ok && (isCall(call, "testing", "Short") || isCall(call, "testsize", "Pick") || isCall(call, "rapid", "Check")) {
				t.Errorf("%s: choose the size in a test file, and pass it as an argument", f.fset.Position(call.Pos()))
			}
		}
	}
}
