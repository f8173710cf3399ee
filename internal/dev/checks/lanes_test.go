package checks

import (
	"go/build"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const ciScript = ".ci/run"

// Skipped tests are the other way out of a lane. Command gotest fails those.
func TestEveryTestFileIsInALane(t *testing.T) {
	tagsOfLanes := [][]string{nil, {"portable"}}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() && slices.Contains([]string{".git", "bin", "node_modules"}, entry.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			_, err := fs.Stat(repository, path.Join(dir, "go.mod"))
			if base := path.Base(dir); err == nil || base == "testdata" || base[0] == '_' || base[0] == '.' {
				t.Errorf("%s is in no lane, because ./... leaves out %s", name, dir)
			}
		}
		if !slices.ContainsFunc(tagsOfLanes, func(tags []string) bool { return isBuilt(t, name, tags) }) {
			t.Errorf("%s is in no lane, because none meets its build constraints", name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func isBuilt(t *testing.T, file string, tags []string) bool {
	linux := build.Default
	linux.GOOS, linux.GOARCH, linux.BuildTags = "linux", "amd64", tags
	built, err := linux.MatchFile(path.Join(root, path.Dir(file)), path.Base(file))
	if err != nil {
		t.Fatal(err)
	}
	return built
}

func TestEverySubmissionRunsEveryPackage(t *testing.T) {
	if !regexp.MustCompile(`(?m)^lane-submission\(\) \{\n(  .*\n)*  step make test\n`).MatchString(read(t, ciScript)) {
		t.Errorf("the lane submission of %s does not run a plain 'make test'", ciScript)
	}
	dryRun := exec.Command("make", "--dry-run", "-C", root, "test")
	dryRun.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME")} // without the variables of this run
	out, err := dryRun.Output()
	if err != nil {
		t.Fatal(err)
	}
	command := regexp.MustCompile(`go run \./internal/dev/gotest .*`).Find(out)
	if !slices.Contains(strings.Fields(string(command)), "./...") || regexp.MustCompile(` -(run|skip|short)\b`).Match(command) {
		t.Errorf("'make test' leaves out packages or tests:\n%s", out)
	}
}

func TestWorkflowRunsEveryLane(t *testing.T) {
	const workflow = ".github/workflows/ci.yml"
	defined := lanesIn(t, ciScript, `(?m)^lane-(\S+)\(\)`)
	if offered := lanesIn(t, workflow, `(?m)^ +options: \[([^]]*)\]`); !slices.Equal(offered, defined) {
		t.Errorf("%s runs the lanes %v, but %s has %v", workflow, offered, ciScript, defined)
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
