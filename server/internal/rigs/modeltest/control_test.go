package modeltest

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// A model test that cannot fail proves nothing. Each control breaks one rule, plays the operations that the rule is about, and expects
// the run to fail. With -v it prints what the run has found.
func TestModelNoticesABrokenRule(t *testing.T) {
	path := binary(t)
	for _, control := range []struct {
		rule       string
		operations []string
		config
	}{
		{
			"a nack does not count towards the delivery limit",
			[]string{"declare a queue", "publish with a confirm", "get", "ack, reject or requeue"},
			config{flags: []string{"--quorum-nack-counts"}},
		},
		{
			"an unroutable message can be rescued",
			[]string{"publish with a confirm", "rescue"},
			config{flags: []string{"--keep-unroutable=false"}},
		},
		{
			"the log alone has all that was confirmed",
			[]string{"publish with a confirm", "start without the index"},
			config{beforeStart: loseNewestSegment},
		},
		{"no file has an erased message", nil, config{script: eraseBesideACopy, modelled: true}},
		{
			"an erasure leaves a longer word",
			[]string{"publish with a confirm", "erase"},
			config{eraseFlags: []string{"--partial"}},
		},
	} {
		t.Run(control.rule, func(t *testing.T) {
			t.Parallel()
			c := control.config
			c.binary, c.steps, c.timeout = path, 2*defaultSteps, 2*time.Second
			for c.seed = 1; c.seed <= 10; c.seed++ {
				c.root = t.TempDir()
				r := newRun(c)
				r.table = slices.DeleteFunc(operations(), func(op operation) bool { return !slices.Contains(control.operations, op.name) })
				if err := r.play(); err != nil {
					if !strings.Contains(err.Error(), "the model") && !strings.HasPrefix(err.Error(), "difference") {
						t.Fatalf("seed %d fails for another reason: %v", c.seed, err)
					}
					t.Logf("seed %d, step %s\n%v", c.seed, r.log[len(r.log)-1], err)
					return
				}
			}
			t.Error("no seed has failed")
		})
	}
}

func eraseBesideACopy(r *run) {
	h := r.m.Hosts["/"]
	r.publish(h, model.Message{Key: "nowhere", Body: r.body(), Persistent: true})
	r.awaitLog()
	r.must(keepCompressedCopy(r.dir))
	r.eraseMessage(h, h.Unroutable()[0], "unroutable")
}

// keepCompressedCopy leaves the log's segments in a file that the broker does not know.
func keepCompressedCopy(dir string) error {
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.seg"))
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	for _, path := range segments {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		_, _ = w.Write(data) // a buffer cannot fail
	}
	return errors.Join(w.Close(), os.WriteFile(filepath.Join(dir, "copy.gz"), packed.Bytes(), 0o600))
}

// loseNewestSegment removes the end of a log that has more than one file.
func loseNewestSegment(dir string) error {
	segments, err := fs.Glob(os.DirFS(dir), "log/0*.seg")
	if err != nil || len(segments) < 2 {
		return err
	}
	return os.Remove(filepath.Join(dir, segments[len(segments)-1]))
}
