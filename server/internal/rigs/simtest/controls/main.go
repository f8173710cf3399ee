// Command controls checks that the simulation notices a broken cluster. For each control it builds the simulation with one statement added
// to the product, and fails unless one of the first 30 seeds then reports the right fault. Run it in the repository's root.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const seeds = 30

// control adds a statement after the text place in the file source. The simulation must then report want.
type control struct{ name, source, place, statement, want string }

var controls = []control{
	{
		name:   "a commit without a majority",
		source: "server/internal/cluster/replica.go",
		place:  "func (r *replica) respondLocked() {",
		// It waits for three voters, so that the cluster forms as usual.
		statement: "if r.leading != nil && r.state.Membership.spare(func(member) bool { return true }) > 0 { r.commitLocked(r.synced.Index) }",
		want:      "confirmed messages are lost",
	},
	{
		name:      "a follower that answers before its sync",
		source:    "server/internal/cluster/replica.go",
		place:     "func (r *replica) respondLocked() {",
		statement: "if r.leading == nil { for i := range r.responses { r.responses[i].index = 0 } }",
		want:      "confirmed messages are lost",
	},
	{
		name:      "a promotion that changes the state",
		source:    "server/internal/cluster/follower/follower.go",
		place:     "func (f *Follower) CloseToLead() error {",
		statement: `for _, h := range f.store.Hosts() { if q := h.QueueNamed("kept"); q != nil { q.Name = "other" } };`,
		want:      "differs from a fresh start's",
	},
}

func main() {
	status := 0
	for _, c := range controls {
		if seed, err := c.catch(); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", c.name, err)
			status = 1
		} else {
			fmt.Printf("%s: caught by seed %d, with %q\n", c.name, seed, c.want)
		}
	}
	os.Exit(status)
}

// catch returns the first seed that reports the fault. Others may fail in other ways before, for example because raft panics.
func (c control) catch() (seed int, err error) {
	work, err := os.MkdirTemp("", "millrace-controls")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(work)
	binary := filepath.Join(work, "test")
	if err := c.build(binary); err != nil {
		return 0, err
	}
	for seed := range seeds {
		test := exec.Command(binary, "-test.run=^TestRandomFaults$", "-test.timeout=5m", fmt.Sprintf("-sim.seeds=%d-%d", seed, seed))
		test.Env = append(os.Environ(), "TMPDIR="+work)
		if output, err := test.CombinedOutput(); err != nil && bytes.Contains(output, []byte(c.want)) {
			return seed, nil
		}
	}
	return 0, fmt.Errorf("none of %d seeds has reported %q", seeds, c.want)
}

func (c control) build(binary string) error {
	text, err := os.ReadFile(c.source)
	if err != nil {
		return err
	}
	if strings.Count(string(text), c.place) != 1 {
		return fmt.Errorf("the control needs %q exactly once in %s", c.place, c.source)
	}
	changed, overlay := binary+".go", binary+".json"
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{c.source: changed}})
	text = []byte(strings.Replace(string(text), c.place, c.place+c.statement, 1))
	if err := errors.Join(err, os.WriteFile(changed, text, 0o600), os.WriteFile(overlay, list, 0o600)); err != nil {
		return err
	}
	compile := exec.Command("go", "test", "-c", "-overlay", overlay, "-o", binary, "./server/internal/rigs/simtest")
	compile.Stdout, compile.Stderr = os.Stdout, os.Stderr
	return compile.Run()
}
