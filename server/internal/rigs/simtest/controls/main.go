// Command controls checks that the simulation notices broken replication. It builds the simulation with one statement added to package
// cluster, and fails unless one of the seeds of the gate then loses a confirmed message. Run it in the repository's root.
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

const (
	source = "server/internal/cluster/replica.go"
	place  = "func (r *replica) respondLocked() {"
	seeds  = 30
	loss   = "confirmed messages are lost"
)

// The first control waits for three voters, so that the cluster forms as usual.
var controls = []struct{ name, statement string }{
	{
		"a commit without a majority",
		"if r.leading != nil && r.state.Membership.spare(func(member) bool { return true }) > 0 { r.commitLocked(r.synced.Index) }",
	},
	{
		"a follower that answers before its sync",
		"if r.leading == nil { for i := range r.responses { r.responses[i].index = 0 } }",
	},
}

func main() {
	status := 0
	for _, c := range controls {
		if seed, err := catch(c.statement); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", c.name, err)
			status = 1
		} else {
			fmt.Printf("%s: seed %d has lost confirmed messages, as it must\n", c.name, seed)
		}
	}
	os.Exit(status)
}

// catch returns the first seed that loses a message. Others may fail in other ways before, for example because raft panics.
func catch(statement string) (seed int, err error) {
	work, err := os.MkdirTemp("", "millrace-controls")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(work)
	binary := filepath.Join(work, "test")
	if err := build(binary, statement); err != nil {
		return 0, err
	}
	for seed := range seeds {
		test := exec.Command(binary, "-test.run=^TestRandomFaults$", "-test.timeout=5m", fmt.Sprintf("-sim.seeds=%d-%d", seed, seed))
		test.Env = append(os.Environ(), "TMPDIR="+work)
		if output, err := test.CombinedOutput(); err != nil && bytes.Contains(output, []byte(loss)) {
			return seed, nil
		}
	}
	return 0, fmt.Errorf("none of %d seeds has lost a confirmed message", seeds)
}

func build(binary, statement string) error {
	text, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	if strings.Count(string(text), place) != 1 {
		return fmt.Errorf("the control needs %q exactly once in %s", place, source)
	}
	changed, overlay := binary+".go", binary+".json"
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{source: changed}})
	text = []byte(strings.Replace(string(text), place, place+statement, 1))
	if err := errors.Join(err, os.WriteFile(changed, text, 0o600), os.WriteFile(overlay, list, 0o600)); err != nil {
		return err
	}
	compile := exec.Command("go", "test", "-c", "-overlay", overlay, "-o", binary, "./server/internal/rigs/simtest")
	compile.Stdout, compile.Stderr = os.Stdout, os.Stderr
	return compile.Run()
}
