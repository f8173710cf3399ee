package shipper_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store"
)

func TestAnUndoFindsItsFragmentsAfterTheBasesWithTheStreamHaveExpired(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		n.deleteStream("s")
		deleted := time.Now()
		n.leaveHistory()
		n.passDays(4)
		if !n.bases()[0].Created.After(deleted) {
			t.Fatal("the first base is still there")
		}
		n.undoDeletion("s")
		n.wantStream("s", sent)
		n.giveUp("s")
		n.wantFragments(0)
	})
}

// The log keeps a deletion for a while after the history has passed it.
func TestALateUndoBringsBackNoDeletedFragments(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.startShop()
		n.coldStream("s", nil)
		backlog := func() { // no file with it is worth compacting
			n.connected(func(c *coretest.Client) {
				for noise, i := make([]byte, 10<<10), 0; i < 60; i++ {
					rand.Read(noise)
					c.Send(c.Durable("backlog"), string(noise))
				}
			})
			pass(30 * time.Second)
		}
		backlog()
		n.deleteStream("s")
		backlog()
		n.stop()
		pass(undoTime)
		n.passDays(1)
		backlog()
		n.passDays(3)
		n.wantFragments(0)
		n.undoDeletion("s")
		n.wantStream("s", n.publish("s", 1))
		coretest.Want(t, "faults", n.faults(""), nil)
	})
}

func TestAnUndoFindsTheFragmentsOfAStreamWithoutLocalMessages(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		records := n.stored()
		n.erase(records[len(records)-1])
		n.deleteStream("s")
		n.undoDeletion("s") // it leaves out the erased message
		n.wantStream("s", sent[:len(sent)-1])
		n.deleteStream("s")
		n.leaveHistory()
		n.passDays(4)
		n.undoDeletion("s")
		n.wantStream("s", sent[:len(sent)-1])
	})
}

func TestNoFragmentIsDeletedWhileALineMayNeedAny(t *testing.T) {
	for name, harm := range map[string]func(t *testing.T, folder string){
		"an unreadable base": func(t *testing.T, folder string) {
			bases, _ := filepath.Glob(filepath.Join(folder, "0/bases/*"))
			must(t, os.Truncate(bases[0], 40))
		},
		"no base": func(t *testing.T, folder string) { must(t, os.RemoveAll(filepath.Join(folder, "0/bases"))) },
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				n.startShop()
				pass(10 * time.Second)
				child := n.restored("", time.Time{}) // it needs no fragment
				child.start()
				child.stop()
				folder := n.inTarget(child.Status().Line)
				harm(t, folder)
				n.coldStream("s", nil)
				n.giveUp("s")
				n.wantFragments(2)
				must(t, os.RemoveAll(folder))
				n.start()
				n.wantFragments(0)
			})
		})
	}
}

func TestABrokerWhoseLineWasDeletedKeepsItsFragments(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		line := n.Status().Line
		must(t, os.RemoveAll(n.inTarget(line)))
		if _, err := n.catalog().CleanFragments(t.Context(), line, []string{line}, 0, false); !errors.Is(err, offsite.ErrLost) {
			t.Errorf("a cleaning before the next check returns %v", err)
		}
		pass(time.Minute)
		n.wantAbsent()
		must(t, n.target().Init(t.Context()))
		n.passDays(1)
		n.wantComplete(1)
		n.wantStream("s", sent)
	})
}

func TestCleaningStaysDueWhileAnotherLineMayBeDeleted(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		child := n.restored("", time.Time{})
		child.start()
		child.publish("s", batch)
		child.stop()
		clean := func() (bool, error) {
			return n.catalog().CleanFragments(t.Context(), n.Status().Line, []string{n.Status().Line, child.Status().Line}, 0, false)
		}
		if again, err := clean(); !again || err != nil {
			t.Errorf("with two lines, no further cleaning is due: %v", err)
		}
		n.wantFragments(3)
		must(t, os.RemoveAll(n.inTarget(child.Status().Line)))
		if again, err := clean(); again || err != nil {
			t.Errorf("with one line and one base, another cleaning is due: %v", err)
		}
		n.wantFragments(2)
		n.wantStream("s", sent)
	})
}

func TestADivergedCloneKeepsItsFragmentsAfterItsLineHasExpired(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		clone, line := n.cloned(), n.Status().Line
		n.start()
		clone.start()
		clone.stop()
		n.repair()
		n.giveUp("s")
		if len(n.paths(line+"/0/")) > 0 {
			t.Fatal("the line has not expired")
		}
		clone.start()
		clone.wantStream("s", sent)
		clone.stop()
		must(t, os.RemoveAll(n.inTarget(line)))
		n.start()
		n.wantFragments(0)
	})
}

// alone is a cluster of one node.
type alone string

func (a alone) Line() string                              { return string(a) }
func (alone) Ancestors(context.Context) ([]string, error) { return nil, nil }
func (alone) Groups() int                                 { return 1 }
func (alone) Stopping() bool                              { return true }

func TestACopiedClusterKeepsTheFragmentsOfItsStoppedOriginalAndDeletesItsOwn(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		moved := n.copied()
		moved.cluster = alone(n.Status().Line)
		moved.start()
		moved.publish("s", batch)
		child := moved.restored("", time.Time{})
		child.start()
		child.deleteStream("s")
		child.stop()
		moved.giveUp("s")
		moved.stop()
		child.start()
		child.outlastUndo()
		moved.start()
		moved.stop()
		n.wantFragments(2)
		n.start()
		n.wantStream("s", sent)
		n.stop()
		must(t, os.RemoveAll(n.inTarget(n.Status().Line+"/holds")))
		moved.start()
		n.wantFragments(0)
	})
}

// stored returns the records in the target's fragments.
func (n *node) stored() (records []segment.Record) {
	n.t.Helper()
	for _, path := range n.paths(cold.Root) {
		o, _ := cold.ParseName(strings.TrimPrefix(path, n.bucket.String()+"/"))
		f, err := offsite.Fragments{n.catalog()}.Get(n.t.Context(), o)
		must(n.t, err)
		for _, e := range f.Entries {
			records = append(records, e.Record)
		}
	}
	return records
}

// storedNumbers returns the numbers of the messages whose bodies the target's fragments have.
func (n *node) storedNumbers() (numbers []int) {
	for _, r := range n.stored() {
		var number int
		if p, err := r.Publish(); err == nil && coretest.ErrorOf(fmt.Sscan(string(p.Body), &number)) == nil {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

func TestTheBoundOnHistoryTrimsAFragmentThatAlsoHasYoungMessages(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.cfg.MaxHistoryTime = time.Hour
		n.startShop()
		n.connected(func(c *coretest.Client) { c.Stream("s", amqp.Table{"x-max-age": "10D"}) })
		old := n.publish("s", 3)
		n.stop()
		pass(9 * day)
		n.start()
		young := n.publish("s", batch)
		coretest.Want(t, "stored at first", n.storedNumbers(), slices.Concat(old, young))
		n.passDays(5)
		coretest.Want(t, "stored", n.storedNumbers(), young)
		n.wantStream("s", young)
		coretest.Want(t, "faults", n.faults(""), nil)
	})
}

// erase returns what it has erased, once the fragments are rewritten.
func (n *node) erase(records ...segment.Record) (listed []segment.Erased) {
	n.t.Helper()
	for _, r := range records {
		listed = append(listed, segment.Erased{LSN: r.LSN(), Time: r.Time()})
	}
	slices.SortFunc(listed, func(a, b segment.Erased) int { return cmp.Compare(a.LSN, b.LSN) })
	must(n.t, coretest.ErrorOf(n.broker.Eraser.Erase(n.t.Context(), listed, n.broker.Log().Last(), access.Author{})))
	pass(time.Minute)
	return listed
}

// eraseAgain rewrites all fragments, as a leader of a line does.
func (n *node) eraseAgain(listed []segment.Erased) {
	n.t.Helper()
	e := offsite.Erasing{Line: n.Status().Line, Erased: (*erasure.Set)(nil).With(listed)}
	e.Owned, _ = n.bucket.Folders(n.t.Context(), cold.GroupFolder(0))
	must(n.t, coretest.ErrorOf(n.catalog().EraseFragments(n.t.Context(), e)))
}

func TestAnErasureReachesTheFragmentsOfEndedLinesAndMayBeRepeated(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		for range 2 {
			n.repair()
			n.passDays(3) // the ended line expires
		}
		n.publish("s", batch)
		records, numbers := n.stored(), n.storedNumbers()
		first, last := slices.Index(numbers, slices.Min(numbers)), slices.Index(numbers, slices.Max(numbers))
		left := slices.Sorted(slices.Values(numbers))[1 : len(numbers)-1]
		listed := n.erase(records[first], records[last])
		for range 2 {
			coretest.Want(t, "stored", slices.Sorted(slices.Values(n.storedNumbers())), left)
			n.wantFragments(3)
			n.eraseAgain(listed)
		}
		n.wantStream("s", left)
		coretest.Want(t, "faults", n.faults(""), nil)
	})
}

func TestARewriteKeepsNoMessageThatALaterLeaderIsErasing(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		records, left := n.stored(), n.storedNumbers()[2:]
		theirs, ours := segment.Erased{LSN: records[0].LSN(), Time: records[0].Time()}, segment.Erased{LSN: records[1].LSN(), Time: records[1].Time()}
		must(t, n.catalog().NoteErased(t.Context(), n.Status().Line, 0, (*erasure.Set)(nil).With([]segment.Erased{theirs})))
		n.eraseAgain([]segment.Erased{ours})
		coretest.Want(t, "stored", n.storedNumbers(), left)
	})
}

func TestAnErasureDownloadsAFragmentOnlyToRewriteAndCheckIt(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		first, before := n.stored()[0], n.bucket.fragmentGets.Load()
		n.erase(first)
		coretest.Want(t, "downloads", n.bucket.fragmentGets.Load()-before, 2)
		coretest.Want(t, "stored", n.storedNumbers(), sent[1:])
	})
}

func TestUnderAKeyNoObjectHasPlainText(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		inFakeTime(t, func(t *testing.T, n *node) {
			if encrypted {
				n.useKeys("a")
			}
			n.startShop()
			n.wantStream("s", n.coldStream("s", nil))
			n.wantFragments(2)
			for _, path := range n.paths(cold.Root) {
				content, err := os.ReadFile(path)
				must(t, err)
				if bytes.Contains(content, []byte(secretText)) == encrypted {
					t.Errorf("encrypted: %t, but %s is not", encrypted, path)
				}
			}
		})
	}
}

// useKeys makes a key of each digit.
func (n *node) useKeys(digits ...string) {
	var text string
	for _, digit := range digits {
		text += strings.Repeat(digit, 64) + "\n"
	}
	n.keyFile = filepath.Join(n.t.TempDir(), "key")
	err := os.WriteFile(n.keyFile, []byte(text), 0o600)
	must(n.t, err)
	n.keys, err = offsite.ReadKeys(n.keyFile)
	must(n.t, err)
}

func TestVerifyKeepsAnOldKeyWhileFragmentsUseIt(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.useKeys("a")
		n.startShop()
		sent := n.coldStream("s", nil)
		n.useKeys("b", "a")
		n.passDays(4)
		n.wantStream("s", sent)
		coretest.Want(t, "faults", n.faults(""), nil)
		n.useKeys("b")
		if faults := n.faults(""); len(faults) != 2 || !strings.Contains(faults[0], "keep that key") {
			t.Errorf("without the old key, the faults are %q", faults)
		}
	})
}

func TestVerifyFindsAMissingOrDamagedFragment(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		n.publish("s", batch)
		check := func(where string) {
			coretest.Want(t, "faults", n.faults(""), nil)
			for i, path := range n.paths(cold.Root) {
				content, err := os.ReadFile(path)
				must(t, err)
				for want, harm := range map[string]func() error{
					fmt.Sprintf("for the offsets %d to %d", i*batch, (i+1)*batch-1): func() error { return os.Remove(path) },
					filepath.Base(path) + ": the object is damaged":                 func() error { return os.Truncate(path, 40) },
				} {
					must(t, harm())
					if faults := n.faults(""); len(faults) != 1 || !strings.Contains(faults[0], want) || !strings.Contains(faults[0], "bring it back") {
						t.Errorf("%s: got %q, want %q and advice", where, faults, want)
					}
					must(t, os.WriteFile(path, content, 0o600))
				}
			}
		}
		check("noted in the log")
		n.passDays(4)
		check("listed by the bases")
		n.restored("", time.Time{}).start()
		check("shared by two lines")
	})
}

func TestVerifyReadsSharedFragmentsOnceAndIgnoresOrphans(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		n.bucket.delaysFragments.Store(true)
		n.publish("s", batch)
		n.stop()
		n.bucket.deliver(t)
		orphans := n.paths(cold.Root)[2:]
		for _, path := range orphans {
			must(t, os.Truncate(path, 40))
		}
		child := n.restored("", time.Time{})
		child.start()
		child.stop()
		gets, verifier := n.bucket.fragmentGets.Load(), n.catalog().NewFragmentVerifier(func(int64) {})
		for _, each := range []*node{n, child} {
			report, err := each.group().Verify(t.Context(), nil)
			must(t, errors.Join(err, verifier.Verify(t.Context(), &report)))
			coretest.Want(t, "faults", report.Faults, nil)
		}
		if gets = n.bucket.fragmentGets.Load() - gets; gets != 2 || len(orphans) == 0 {
			t.Errorf("%d gets for 2 fragments, beside %d orphans", gets, len(orphans))
		}
	})
}

func TestBackupsAndRestoresKnowTheSizeOfTheColdPart(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		running, err := n.broker.Backup(t.Context(), t.TempDir())
		must(t, err)
		n.stop()
		stopped, err := store.BackupFolder(t.Context(), n.cfg.Data, t.TempDir(), nil)
		must(t, err)
		result, err := n.source("").Restore(t.Context(), t.TempDir(), time.Time{}, time.Time{})
		must(t, err)
		for _, size := range []int64{running.ColdBytes, stopped.ColdBytes, result.Groups[0].ColdBytes} {
			coretest.Want(t, "cold messages", int(size/bodyBytes), len(sent)-1)
		}
	})
}

func TestColdStreamsAddNoRequestsToAnIdleBroker(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		requests := func() int64 {
			b := n.bucket
			count := func() int64 { return b.puts.Load() + b.gets.Load() + b.lists.Load() + b.deletes.Load() }
			pass(time.Minute)
			before := count()
			pass(10 * time.Minute)
			return count() - before
		}
		n.startShop()
		without := requests()
		n.coldStream("all", nil)
		n.coldStream("aged", amqp.Table{"x-max-age": "1D"})
		n.coldStream("sized", amqp.Table{"x-max-length-bytes": int64(12 * bodyBytes)})
		with := requests()
		n.start()
		if restarted := requests(); max(without, with, restarted) > 180 { // three for each check
			t.Errorf("ten minutes take %d requests, %d with cold streams, and %d after a restart", without, with, restarted)
		}
	})
}
