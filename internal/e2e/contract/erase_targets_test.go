package contract

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// targetState is a row: what becomes of a backup's target around an erasure. The secret is in its backup, and in a cold object.
type targetState struct {
	name          string
	before, after func(*backedUp) // the erasure; either may be nil
	// unfinished says that the command must not claim success, because it cannot reach an object with the secret.
	unfinished bool
	// resurrects says that a cold object has the secret again afterwards, so that only its readers can leave it out.
	resurrects bool
}

var targetStates = []targetState{
	{name: "present"},
	{
		name: "absent, and back later", unfinished: true,
		before: func(c *backedUp) { c.Must(os.Rename(c.target, c.target+".away")) },
		after:  func(c *backedUp) { c.Must(os.Rename(c.target+".away", c.target)) },
	},
	{
		name: "only read, and written again later", unfinished: true,
		before: func(c *backedUp) { c.restart("--cold-from", c.target) },
		after:  func(c *backedUp) { c.restart("--backup-to", c.target) },
	},
	{
		name: "replaced by another", unfinished: true, resurrects: true,
		before: func(c *backedUp) {
			next := c.t.TempDir()
			c.run("target", "init", next)
			c.restart("--backup-to", next, "--cold-from", c.target)
			c.latest = next
		},
	},
	{
		name: "with resurrected objects", resurrects: true,
		before: func(c *backedUp) { c.Must(os.CopyFS(c.target+".old", os.DirFS(filepath.Join(c.target, "cold")))) },
		after: func(c *backedUp) {
			c.Must(copyMissing(filepath.Join(c.target, "cold"), c.target+".old"))
			wantStored(c.t, c.marker, filepath.Join(c.target, "cold"))
		},
	},
}

// backedUp is a leak on a node of its own, with a continuous backup.
type backedUp struct {
	*leak
	target, latest string   // the first target, and the one that the node ends with
	own, flags     []string // those that stay, and those of the target
}

func TestEraseWithATarget(t *testing.T) {
	brokertest.NeedsProcess(t)
	for _, state := range targetStates {
		t.Run(state.name, func(t *testing.T) {
			t.Parallel()
			c := startBackedUp(t)
			wantBystanders := c.addBystanders("text", c.site.newLeak(t, nil).vhost)
			c.publishThree("", padding)
			c.moveToColdPart()
			c.awaitUploads()
			wantStored(t, c.marker, filepath.Join(c.target, "cold"))
			earlier := time.Now().UTC().Format(time.RFC3339Nano)
			c.eraseIn(&state)

			folder := c.stop()
			if err := os.RemoveAll(filepath.Join(folder, "index")); err != nil {
				t.Fatal(err)
			}
			c.restart(c.flags...)
			wantOffsets(0, 2)(c.leak)
			c.wantUnreadable()
			wantBystanders()
			c.awaitUploads()
			wantNowhere(t, c.marker, c.stop())
			if !state.resurrects {
				wantNowhere(t, c.marker, filepath.Join(c.target, "cold"))
			}
			if c.latest == c.target {
				c.wantRestoredWithout(earlier)
			}
		})
	}
}

func startBackedUp(t *testing.T) *backedUp {
	address, target := brokertest.FreeAddress(t, "127.0.0.1"), filepath.Join(t.TempDir(), "target")
	c := &backedUp{target: target, latest: target, own: slices.Concat(scaledDown, []string{"--http", address, "--stream", "127.0.0.1:0"}), flags: []string{"--backup-to", target}}
	if err := os.Mkdir(target, 0o700); err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, t.TempDir(), slices.Concat(c.own, c.flags)...)
	c.leak = (&site{broker: b, api: "http://guest:guest@" + address}).newLeak(t, asStream)
	return c
}

func (c *backedUp) eraseIn(state *targetState) {
	if state.before != nil {
		state.before(c)
	}
	if !state.unfinished {
		c.wantOutput("erase $word --yes", "Erased 1 message")
	} else if out, err := c.do("erase $word --yes --wait 1s"); err == nil || strings.Contains(err.Error(), "Erased") {
		c.t.Errorf("the command claims success: %s%v", out, err)
	}
	if state.after != nil {
		state.after(c)
	}
	brokertest.EventuallyWithin(c.t, brokertest.ClusterTimeout, "the end of the erasure", func() bool {
		return state.resurrects || strings.TrimSpace(c.must("GET /api/erasures")) == "[]"
	})
}

// wantRestoredWithout reads and restores the backup as of a time before the erasure.
func (c *backedUp) wantRestoredWithout(earlier string) {
	if out := c.run("log", "cat", "--backup", c.target, "--to", earlier); strings.Contains(out, c.marker) || !strings.Contains(out, "jo"+c.word) {
		c.t.Errorf("the backup shows: %s", out)
	}
	folder := filepath.Join(c.t.TempDir(), "data")
	c.run("restore", c.target, "--data", folder, "--until", earlier)
	wantNowhere(c.t, c.marker, folder)
	c.moveTo(brokertest.Start(c.t, folder, append(c.own, "--cold-from", c.target)...))
	wantOffsets(0, 2)(c.leak)
}

// stop stops the node unless it has stopped, and returns its folder.
func (c *backedUp) stop() string {
	if c.Client != nil {
		c.Disconnect()
		c.Client = nil
		c.site.broker.Stop()
	}
	return c.site.broker.Dir
}

func (c *backedUp) restart(flags ...string) {
	c.flags = flags
	c.moveTo(brokertest.Start(c.t, c.stop(), slices.Concat(c.own, flags)...))
}

func (c *backedUp) run(args ...string) string {
	c.t.Helper()
	out := brokertest.Run(c.t, args...)
	if out.Code != 0 {
		c.t.Fatalf("%q: %+v", args, out)
	}
	return out.Stdout
}

func (c *backedUp) awaitUploads() {
	brokertest.EventuallyWithin(c.t, brokertest.ClusterTimeout, "the uploads", func() bool {
		return strings.Contains(brokertest.Run(c.t, "status", "--data", c.site.broker.Dir).Stdout, "up to date")
	})
}

// copyMissing copies the files of one folder that another lacks.
func copyMissing(to, from string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return errors.Join(err, os.MkdirAll(filepath.Join(to, name), 0o700))
		}
		if err := os.Link(filepath.Join(from, name), filepath.Join(to, name)); !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	})
}
