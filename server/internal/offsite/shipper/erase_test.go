package shipper_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// wantHolders checks that each unfinished erasure waits for an operator, and has one of some texts as its cause.
func (n *node) wantHolders(causes ...string) {
	n.t.Helper()
	matches := func(u broker.UnfinishedErasure, cause string) bool {
		return len(u.Holders) == 1 && u.Holders[0].Stuck && strings.Contains(u.Holders[0].What, cause)
	}
	if got := n.broker.Eraser.Unfinished(); !slices.EqualFunc(got, causes, matches) {
		n.t.Fatalf("the unfinished erasures are %+v, want %q", got, causes)
	}
}

// searchBackup returns the number of each message that a read in place finds in a line.
func (n *node) searchBackup(line string) (numbers []int) {
	n.t.Helper()
	history, err := n.source(line).History(n.t.Context(), time.Time{})
	must(n.t, err)
	defer history.Close()
	source, err := history.Log(n.t.Context(), 0, restoring.Extent{})
	must(n.t, err)
	log, err := wal.OpenSource(source, 0)
	must(n.t, err)
	defer log.Close()
	cursor := log.Cursor(log.First())
	defer cursor.Close()
	for cursor.Next() {
		if p, err := cursor.Record().Publish(); err == nil {
			numbers = append(numbers, numbersIn(p.Body)...)
		}
	}
	must(n.t, cursor.Err())
	return numbers
}

// numbersIn returns the numbers of the messages whose bodies are among some bytes.
func numbersIn(data []byte) (numbers []int) {
	for {
		before, after, found := bytes.Cut(data, []byte(" "+secretText))
		if !found {
			return numbers
		}
		var number int
		fmt.Sscan(string(before[len(bytes.TrimRight(before, "0123456789")):]), &number)
		numbers, data = append(numbers, number), after
	}
}

// eraseWithoutBackup erases a message in a run that has no target. The log has dropped the erasure's record when the broker has its target again.
func (n *node) eraseWithoutBackup(r segment.Record) {
	n.t.Helper()
	n.stop()
	n.cfg.Uploader, n.cfg.Cold = nil, tiering.Target{}
	var err error
	n.broker, err = broker.Open(n.cfg)
	must(n.t, err)
	n.erase(r)
	n.leaveHistory()
	n.start()
}

// loseIndex restarts the broker without its index.
func (n *node) loseIndex() {
	n.stop()
	must(n.t, os.RemoveAll(filepath.Join(n.cfg.Data, "index")))
	n.start()
}

// rehearsalAt returns a broker with the data of a time, which only reads the target.
func (n *node) rehearsalAt(until time.Time) *node {
	other := n.restored("", until)
	other.rehearse()
	return other
}

// withOrders runs a test with a started node whose queue has three messages. The backup has them at the time before.
func withOrders(t *testing.T, test func(t *testing.T, n *node, sent []int, before time.Time)) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.startShop()
		n.connected(func(c *coretest.Client) { c.Durable(ordersQueue) })
		sent := n.publish(ordersQueue, 3)
		before := time.Now()
		n.writeChunks(1)
		test(t, n, sent, before)
	})
}

func TestATargetLearnsOfTheErasuresThatItHasMissedOrLost(t *testing.T) {
	withOrders(t, func(t *testing.T, n *node, sent []int, before time.Time) {
		n.eraseWithoutBackup(n.records(ordersQueue)[sent[1]])
		for _, restart := range []func(){func() {}, n.loseIndex, func() { pass(time.Hour) }} {
			restart()
			n.wantUpToDate()
			n.wantHolders()
			n.rehearsalAt(before).wantStream(ordersQueue, without(sent, sent[1]))
			coretest.Want(t, "found in the backup", slices.Compact(n.searchBackup("")), without(sent, sent[1]))
			must(t, os.RemoveAll(n.inTarget(n.Status().Line+"/erased")))
		}
	})
}

func TestTheBackupLeavesOutTheRelativesThatOnlyItHas(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.startShop()
		var sent []int
		n.connected(func(c *coretest.Client) {
			c.DurableExchange("both", "fanout")
			for _, name := range []string{"first", "second", "aside", "further", ordersQueue} {
				c.Durable(name)
			}
			c.Bind("both", "first", "")
			c.Bind("both", "aside", "")
			for range 2 {
				sent = append(sent, int(lastMessage.Add(1)))
				c.SendNow("both", "", coretest.Persistent, fmt.Sprint(sent[len(sent)-1], " ", secretText))
			}
		})
		pass(10 * time.Second)
		before := time.Now()
		pass(time.Second)
		n.connected(func(c *coretest.Client) {
			c.MoveTo("aside", "further")
			c.MoveTo("further", "aside")
			c.Empty("aside")
			c.MoveTo("first", "second")
			c.MoveTo("second", ordersQueue)
		})
		n.outlastLog()
		last := n.records(ordersQueue)[sent[0]]
		p, err := last.Publish()
		must(t, err)
		link, err := p.Link()
		must(t, err)
		listed := []segment.Erased{{LSN: link.Original, Time: segment.UnknownTime}, {LSN: last.LSN(), Time: last.Time()}}
		must(t, coretest.ErrorOf(n.broker.Eraser.Erase(t.Context(), listed, n.broker.Log().Last(), access.Author{})))
		pass(time.Minute)
		n.wantHolders()
		coretest.Want(t, "found in the backup", n.searchBackup(""), slices.Repeat(sent[1:], 5))
		n.rehearsalAt(before).connected(func(c *coretest.Client) {
			coretest.Want(t, "restored", numbersIn([]byte(c.Empty("first"))), sent[1:])
		})
	})
}

func TestTheBackupLeavesOutTheConsumedCopiesOfAStreamsMessage(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		copied := int(lastMessage.Add(1))
		n.connected(func(c *coretest.Client) {
			c.DurableExchange("both", "fanout")
			c.Durable("first")
			c.Durable("second")
			c.Bind("both", "s", "")
			c.Bind("both", "first", "")
			c.SendNow("both", "", coretest.Persistent, fmt.Sprint(copied, " ", secretText))
			c.MoveTo("first", "second")
		})
		n.publish("s", batch)
		before := time.Now()
		pass(time.Second)
		n.connected(func(c *coretest.Client) { c.Empty("second") })
		n.outlastLog()
		for range 4 {
			n.leaveHistory()
		}
		records := n.records("s")
		downloads := func(number int) int64 {
			gets := n.bucket.gets.Load()
			n.erase(records[number])
			return n.bucket.gets.Load() - gets
		}
		first, next := downloads(sent[0]), downloads(sent[1])
		if next > first/2 {
			t.Errorf("the first erasure gets %d objects, and the next %d", first, next)
		}
		n.erase(records[copied])
		n.wantHolders()
		if slices.Contains(n.searchBackup(""), copied) {
			t.Error("the backup has a copy")
		}
		n.rehearsalAt(before).connected(func(c *coretest.Client) { coretest.Want(t, "restored", c.Empty("second"), "") })
	})
}

// outlastLog writes until the log has dropped the messages that have left their queues so far.
func (n *node) outlastLog() {
	n.t.Helper()
	for last, rounds := n.broker.Log().Last(), 0; max(n.broker.Log().First()-1, n.broker.Log().TotalsFrom(0).LastCompacted) < last; rounds++ {
		if rounds == 20 {
			n.t.Fatalf("the log still has all records before %d", last)
		}
		n.leaveHistory()
	}
}

func TestAnUnknownTimeErasesNothingInAnotherHistory(t *testing.T) {
	withOrders(t, func(t *testing.T, n *node, sent []int, before time.Time) {
		line := n.Status().Line
		later := n.publish(ordersQueue, 1)
		number := n.records(ordersQueue)[later[0]].LSN()
		n.stop()
		heir := n.restored("", before)
		heir.start()
		heir.takeOver("")
		must(t, heir.catalog().NoteErased(t.Context(), heir.Status().Line, 0, (*erasure.Set)(nil).With([]segment.Erased{{LSN: number}})))
		coretest.Want(t, "found in the original's line", n.searchBackup(line), slices.Concat(sent, later))
	})
}

// readFiles returns the content of some files by their paths.
func readFiles(t *testing.T, paths []string) map[string][]byte {
	all := map[string][]byte{}
	for _, path := range paths {
		var err error
		all[path], err = os.ReadFile(path)
		must(t, err)
	}
	return all
}

func TestAFragmentThatComesBackDeliversNoErasedMessage(t *testing.T) {
	for _, beside := range []bool{true, false} {
		withColdStream(t, func(t *testing.T, n *node, sent []int) {
			old, before := readFiles(t, n.paths(cold.Root)), time.Now()
			n.leaveHistory()
			n.erase(n.stored()[0])
			n.leaveHistory()
			for _, path := range n.paths(cold.Root) {
				if !beside {
					must(t, os.Remove(path))
				}
			}
			for path, content := range old {
				must(t, os.WriteFile(path, content, 0o600))
			}
			for _, until := range []time.Time{before, {}} {
				n.rehearsalAt(until).wantStream("s", sent[1:])
			}
			for _, restart := range []func(){n.start, n.loseIndex} {
				restart()
				n.wantStream("s", sent[1:])
			}
			if beside {
				coretest.Want(t, "stored", n.storedNumbers(), sent[1:])
			}
		})
	}
}

func TestOnlyTheMessagesInAFormerTargetKeepTheirErasureUnfinished(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		old := n.bucket.String()
		n.stop()
		n.former, n.bucket = ownership.New(n.bucket, nil), &faulty{Bucket: newFolder(t)}
		n.start()
		later := n.publish("s", batch)
		records := n.records("s")
		n.erase(records[sent[0]])
		n.erase(records[later[0]])
		left := slices.Concat(sent[1:], later[1:])
		n.loseIndex()
		pass(time.Minute)
		n.wantHolders("which this broker only reads")
		n.wantStream("s", left)

		n.stop()
		must(t, os.CopyFS(n.inTarget(cold.Root), os.DirFS(filepath.Join(old, cold.Root))))
		n.former = nil
		n.start()
		pass(time.Minute)
		n.wantHolders()
		coretest.Want(t, "stored", n.storedNumbers(), left)
	})
}

func TestADamagedFragmentHoldsUpOnlyTheErasuresThatMayConcernIt(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		records, path := n.stored(), n.paths(cold.Root)[0]
		sound := readFiles(t, []string{path})[path]
		must(t, truncate(path))
		n.erase(records[0], records[batch])
		n.erase(records[batch+1])
		n.wantHolders("damaged")
		n.wantUpToDate()
		must(t, os.WriteFile(path, sound, 0o600))
		pass(2 * time.Minute)
		n.wantHolders()
		coretest.Want(t, "stored", n.storedNumbers(), slices.Concat(sent[1:batch], sent[batch+2:]))
	})
}

func TestAnErasureRewritesManyFragmentsInTurns(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		for range 33 {
			sent = append(sent, n.publish("s", batch)...)
		}
		var erased []segment.Record
		for records := range slices.Chunk(n.stored(), batch) {
			p, _ := records[0].Publish()
			erased, sent = append(erased, records[0]), without(sent, numbersIn(p.Body)[0])
		}
		n.erase(erased...)
		n.wantHolders()
		coretest.Want(t, "stored", n.storedNumbers(), sent)
	})
}

// putReleasedNote stores the note of one erasure as release 40f479cc does.
func (n *node) putReleasedNote(record segment.LSN, listed ...segment.Erased) {
	n.t.Helper()
	name := fmt.Sprintf("%s/erased/0/%020d", n.Status().Line, record)
	object := slices.Concat([]byte("MRBK\x01"), make([]byte, 20), s2.EncodeSnappy(nil, segment.AppendErased(nil, listed)))
	object = binary.LittleEndian.AppendUint32(object, crc32.Checksum(append([]byte(name), object...), crc32.MakeTable(crc32.Castagnoli)))
	must(n.t, os.MkdirAll(filepath.Dir(n.inTarget(name)), 0o700))
	must(n.t, os.WriteFile(n.inTarget(name), object, 0o600))
}

func TestTheNotesOfTheLastReleaseBecomeFactsOfTheLog(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		first := n.stored()[0]
		n.outlastLog()
		n.putReleasedNote(n.broker.Log().Last(), segment.Erased{LSN: first.LSN(), Time: first.Time()})
		coretest.Want(t, "found in the backup", n.searchBackup(""), sent[1:])
		n.start()
		must(t, os.RemoveAll(n.inTarget(n.Status().Line+"/erased")))
		n.loseIndex()
		n.wantStream("s", sent[1:])
	})
}

// costOf returns the requests and the processor time that an action takes.
func (n *node) costOf(action func()) (requests int64, used time.Duration) {
	read := func() (int64, time.Duration) {
		var usage unix.Rusage
		must(n.t, unix.Getrusage(unix.RUSAGE_SELF, &usage))
		b := n.bucket
		return b.puts.Load() + b.gets.Load() + b.lists.Load() + b.deletes.Load(), time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	requestsBefore, usedBefore := read()
	action()
	requests, used = read()
	return requests - requestsBefore, used - usedBefore
}

// The earlier erasures are in the log, and each has a note of its own, as the last release has left them.
func TestAnErasureDoesNotPayForEarlierOnes(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		earlier, records := testsize.Pick(200, 1000, 10_000), n.stored()
		erase := func(r segment.Record) (int64, time.Duration) {
			return n.costOf(func() {
				listed := []segment.Erased{{LSN: r.LSN(), Time: r.Time()}}
				must(t, coretest.ErrorOf(n.broker.Eraser.Erase(t.Context(), listed, n.broker.Log().Last(), access.Author{})))
				for len(n.broker.Eraser.Unfinished()) > 0 {
					pass(100 * time.Millisecond)
				}
			})
		}
		first, firstTime := erase(records[0])
		store, times := n.broker.Internals().Store, rand.New(rand.NewPCG(1, 1)) // equal times would compress to nothing
		for range earlier {
			gone := []segment.Erased{{LSN: store.Log.Last(), Time: 1 + times.Int64N(1<<40)}}
			must(t, store.KeepErased(store.Term(), (*erasure.Set)(nil).With(gone)))
			n.putReleasedNote(store.Log.Last(), gone...)
		}
		n.start()
		n.wantUpToDate()
		next, nextTime := erase(records[1])
		t.Logf("the first erasure takes %d requests and %v; after %d, it takes %d and %v", first, firstTime, earlier, next, nextTime)
		if next > 2*first {
			t.Errorf("the first erasure takes %d requests, and a later one %d", first, next)
		}
		if notes := len(n.objects("erased/0/*")); notes > 2 { // the earlier ones in one, which is too large to take in more
			t.Errorf("a reader fetches %d notes", notes)
		}
		noted, err := n.catalog().Erased(t.Context(), n.Status().Line, nil, 0)
		must(t, err)
		coretest.Want(t, "noted messages", noted.Messages(), earlier+2)
		coretest.Want(t, "stored", n.storedNumbers(), sent[2:])
	})
}
