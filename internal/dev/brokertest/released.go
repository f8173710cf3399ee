package brokertest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// A cluster of LastRelease is upgraded node by node. The running nodes of OlderRelease are refused.
const (
	LastRelease  = "a695ed0b"
	OlderRelease = "40f479cc"
)

// ReleasedBinary builds a release from the git history, and returns the path of its binary. Go's build cache has its libraries
// already. Its own packages compile faster without optimisation.
func ReleasedBinary(t testing.TB, commit string) string {
	t.Helper()
	NeedsProcess(t)
	root, err := exec.Command("git", "rev-parse", "--show-toplevel", commit+"^{tree}").Output()
	if err != nil {
		lane.Unsupported(t, "this checkout lacks commit %s; run 'git fetch --unshallow'", commit)
	}
	top, _, _ := strings.Cut(string(root), "\n")
	source := t.TempDir()
	archive, binary := filepath.Join(source, "source.tar"), filepath.Join(source, "millrace")
	for _, args := range [][]string{
		{"git", "-C", top, "archive", "--output", archive, commit},
		{"tar", "-x", "-f", archive, "-C", source},
		{"go", "build", "-C", source, "-buildvcs=false", "-gcflags=github.com/millrace-mq/millrace/...=-N -l -dwarf=false", "-o", binary, "./cmd/millrace"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	return binary
}
