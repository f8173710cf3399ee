package past_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// besideDamagedBacklog runs a function while another queue has a damaged backlog below the floor. Any read of that would be reported.
func besideDamagedBacklog(f *coretest.Fixture, run func(*coretest.Client)) {
	flood(f)
	c := f.Client()
	c.Durable("backlog")
	for i := range 80 {
		c.Send("backlog", fmt.Sprintf("number %d. %s", i, strings.Repeat("x", 4000)))
	}
	flood(f)
	f.Restart() // what says where a queue's messages lie must survive
	replaceInLog(f, "number 40.", "NUMBER 40.")
	defer replaceInLog(f, "NUMBER 40.", "number 40.")
	run(f.Client())
}

func replaceInLog(f *coretest.Fixture, before, after string) {
	paths, _ := filepath.Glob(filepath.Join(f.Config.Data, "log", "0*.seg")) // the pattern is valid
	for _, path := range paths {
		data, _ := os.ReadFile(path) // compaction may have removed another file
		if at := bytes.Index(data, []byte(before)); at >= 0 {
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			f.Succeeds(err)
			_, err = file.WriteAt([]byte(after), int64(at))
			f.Succeeds(err, file.Close())
			return
		}
	}
	f.Fatalf("no segment has %q", before)
}

func TestUndoLeavesTheBacklogsOfOtherQueuesUnread(t *testing.T) {
	t.Parallel()
	c := coretest.OpenWith(t, withPins).Client()
	c.Send(c.Durable("q"), "a", "b")
	c.DiscardQueue("q")
	besideDamagedBacklog(c.F, func(c *coretest.Client) {
		c.UndoLast("q", past.Deletion)
		coretest.Want(t, "messages", c.InOrder("q"), "a b")
	})
}

func TestSeekLeavesTheBacklogsOfOtherQueuesUnread(t *testing.T) {
	t.Parallel()
	c := coretest.OpenWith(t, withPins).Client()
	c.F.Policy("^q$", amqp.Table{"history-time": "7d"})
	c.Durable("q")
	flood(c.F)
	c.Send("q", "a", "b")
	c.Empty("q")
	besideDamagedBacklog(c.F, func(c *coretest.Client) {
		c.MustSeek("q", coretest.LongAgo)
		coretest.Want(t, "messages", c.InOrder("q"), "a b")
	})
}

func TestAuditLeavesBacklogsUnread(t *testing.T) {
	t.Parallel()
	c := coretest.OpenWith(t, withPins).Client()
	c.Send(c.Durable("q"), "a", "b")
	c.MustPurge("q")
	besideDamagedBacklog(c.F, func(c *coretest.Client) {
		if trail := c.F.Tool("audit", "--data", c.F.Config.Data); !strings.Contains(trail, "queue.purge") || strings.Contains(trail, "checksum") {
			t.Error(trail)
		}
	})
}
