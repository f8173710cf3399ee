//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// The broker under test is built with `go build -overlay`, so the ordinary binary has no switch for its clock or for the control.

// clockVariable names the file with a node's clock offset, such as "-24h".
const clockVariable = "CHAOS_CLOCK"

// clockSource is added to each package that reads the time of day.
const clockSource = `

import (
	"os"
	"time"
)

func shiftedNow() time.Time {
	text, _ := os.ReadFile(os.Getenv("` + clockVariable + `"))
	offset, _ := time.ParseDuration(string(text))
	return time.Now().Round(0).Add(offset)
}
`

var (
	// timeOfDay matches the uses of time.Now that mean the time of day. The others measure elapsed time.
	timeOfDay     = regexp.MustCompile(`(?m)(\bWall(?: =|:) +)time\.Now\b|time\.Now(\(\)\.Unix(?:Milli|Nano)\(\))`)
	packageClause = regexp.MustCompile(`(?m)^package \w+`)
)

// The control adds one statement, with which a leader takes its own sync for that of a majority. It waits for three voters, so that the
// cluster forms as usual.
const (
	controlFile      = "server/internal/cluster/replica.go"
	controlPlace     = "func (r *replica) respondLocked() {"
	controlStatement = "if r.leading != nil && r.state.Membership.spare(func(member) bool { return true }) > 0 { r.commitLocked(r.synced.Index) }"
)

// build builds this checkout's broker into the work folder.
func build(ctx context.Context, work string, control bool) error {
	module, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return fmt.Errorf("find the source; run in the repository, or use -binary: %w", err)
	}
	root := strings.TrimSpace(string(module))
	files, err := changedSources(root, control)
	if err != nil {
		return err
	}
	dir := filepath.Join(work, "overlay")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	replace := map[string]string{}
	for name, text := range files {
		replace[name] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(replace[name], []byte(text), 0o600); err != nil {
			return err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	overlay := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlay, list, 0o600); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", "build", "-overlay", overlay, "-ldflags=-w", "-o", filepath.Join(work, "millrace"), "./cmd/millrace")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the broker: %w\n%s", err, out)
	}
	return nil
}

// changedSources returns the files that differ in the broker under test, by path.
func changedSources(root string, control bool) (map[string]string, error) {
	files := map[string]string{}
	err := filepath.WalkDir(filepath.Join(root, "server"), func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "ui" || entry.Name() == "testdata": // other CI steps change files there meanwhile
			return fs.SkipDir
		case filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(name)
		if err == nil && timeOfDay.Match(text) {
			files[name] = timeOfDay.ReplaceAllString(string(text), "${1}shiftedNow${2}") + "\nvar _ time.Time\n"
			files[filepath.Join(filepath.Dir(name), "shifted_clock.go")] = string(packageClause.Find(text)) + clockSource
		}
		return err
	})
	if err != nil || !control {
		return files, err
	}

	name := filepath.Join(root, controlFile)
	text, ok := files[name]
	if !ok {
		source, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		text = string(source)
	}
	if strings.Count(text, controlPlace) != 1 {
		return nil, fmt.Errorf("the control needs %q exactly once in %s; update server/internal/rigs/chaos/build.go", controlPlace, controlFile)
	}
	files[name] = strings.Replace(text, controlPlace, controlPlace+controlStatement, 1)
	return files, nil
}
