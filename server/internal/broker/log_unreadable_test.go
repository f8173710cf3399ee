package broker_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// cutLog makes the records of an open log unreadable, as a failing disk would. mend restores them.
func cutLog(f *coretest.Fixture) (mend func()) {
	f.Helper()
	paths, err := filepath.Glob(filepath.Join(f.Config.Data, "log", "0*.seg"))
	if err != nil || len(paths) == 0 {
		f.Fatalf("no segments: %v", err)
	}
	whole := map[string][]byte{}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		whole[path] = data
		if err := os.Truncate(path, 0); err != nil {
			f.Fatal(err)
		}
	}
	return func() {
		f.Helper()
		for path, data := range whole {
			if err := restoreSegment(path, data); err != nil {
				f.Fatal(err)
			}
		}
	}
}

// restoreSegment writes a segment's earlier contents back. It leaves the zeros at their end alone, because the broker may have appended
// there in the meantime.
func restoreSegment(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(bytes.TrimRight(data, "\x00"), 0)
	return errors.Join(err, file.Truncate(int64(len(data))), file.Close())
}

// A dead letter that the disk does not give waits for it, in its old queue.
func TestDeadLetterThatCannotBeReadWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	told := make(coretest.LogLines, 100)
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10, Logger: slog.New(slog.NewTextHandler(told, nil))})
	c := f.Client()
	c.DurableExchange("dlx", "fanout")
	c.DurableBound("dlx", "grave", "")
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-dead-letter-exchange": "dlx"}})
	c.MustConsume("grave", queue.Consumer{Tag: "c", NoAck: true})
	c.SendConfirmed("q", "1")
	c.Drain("q")
	f.FlushJournal()
	mend := cutLog(f)
	c.Reject(1)
	for line := ""; !strings.Contains(line, "dead letter cannot be read from the disk"); line = <-told {
		t.Log(line)
	}
	f.FlushJournal() // the rejection is logged while the file is cut
	mend()
	coretest.Want(t, "dead letter", c.Received(1), "1")
}

// A message stays in its queue after a read error, and leaves it only if it is damaged.
func TestOnlyWhatIsDamagedLeavesItsQueueUnread(t *testing.T) {
	t.Parallel()
	for _, end := range coretest.Ends {
		t.Run(end.Name, func(t *testing.T) {
			f := coretest.Open(t)
			c := f.Client()
			c.Durable("q")
			c.SendConfirmed("q", "1", "2", "3")
			c.MustConsume("q", queue.Consumer{Tag: "c"})
			c.Sink.Await(t, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == 3 })
			for i, d := range c.Sink.Take() {
				damaged := i == 1
				if c.Unreadable(&d, damaged) == damaged {
					t.Errorf("message %d: kept is %v", i+1, damaged)
				}
			}
			f.FlushJournal()
			end.End(f)
			coretest.Want(t, "left", f.Client().Drain("q"), "1+ 3+")
		})
	}
}
