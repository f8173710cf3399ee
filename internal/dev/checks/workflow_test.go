package checks

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestWorkflowRunsEveryLane(t *testing.T) {
	const script, workflow = ".ci/run", ".github/workflows/ci.yml"
	listed := lanesIn(t, script, `(?m)^(?:guards|others)=\(([^)]*)\)`)
	if defined := lanesIn(t, script, `(?m)^lane-(\S+)\(\)`); !slices.Equal(defined, listed) {
		t.Errorf("%s defines the lanes %v, but lists %v", script, defined, listed)
	}
	if matrix := lanesIn(t, workflow, `(?m)^ +lane: \[([^]]*)\]`); !slices.Equal(matrix, listed) {
		t.Errorf("%s runs the lanes %v, but %s has %v", workflow, matrix, script, listed)
	}
}

// lanesIn returns the sorted names that the pattern's group captures in a file.
func lanesIn(t *testing.T, file, pattern string) (lanes []string) {
	t.Helper()
	for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(read(t, file), -1) {
		lanes = append(lanes, strings.Fields(strings.ReplaceAll(found[1], ",", " "))...)
	}
	if len(lanes) == 0 {
		t.Fatalf("%s has no lanes that match %s", file, pattern)
	}
	slices.Sort(lanes)
	return lanes
}
