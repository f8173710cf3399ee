package shipper_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func (n *node) wantStopped(cause string) {
	n.t.Helper()
	if s := n.Status(); !s.Stopped || !strings.Contains(s.Problem, cause) {
		n.t.Fatalf("the status is %+v, want it stopped by %q", s, cause)
	}
}

func (n *node) wantAbsent() { n.t.Helper(); n.wantStopped("the target is absent") }

func (n *node) wantUpToDate() {
	n.t.Helper()
	pass(30 * time.Second)
	if !n.upToDate() {
		n.t.Fatalf("the status is %+v", n.Status())
	}
}

func (n *node) coldBytes() int64 { return n.broker.Internals().Store.Backups.ColdBytes() }

// unmount leaves an empty folder in the target's place.
func (n *node) unmount() (mount func()) {
	root := n.bucket.String()
	must(n.t, os.Rename(root, root+".away"))
	must(n.t, os.Mkdir(root, 0o700))
	return func() {
		must(n.t, os.RemoveAll(root))
		must(n.t, os.Rename(root+".away", root))
	}
}

// listing returns the sizes of the objects whose names have a prefix.
func listing(t *testing.T, b bucket.Bucket, prefix string) map[string]int64 {
	t.Helper()
	sizes := map[string]int64{}
	for object, err := range b.List(t.Context(), prefix, "") {
		must(t, err)
		sizes[object.Name] = object.Size
	}
	return sizes
}

func (n *node) takeOver(original string) {
	n.t.Helper()
	must(n.t, coretest.ErrorOf(n.source(n.Status().Line).TakeOver(n.t.Context(), original, true)))
	pass(time.Minute)
}

// chosenLine returns the line that a restore takes, or else its error.
func (n *node) chosenLine() string {
	result, err := n.source("").Restore(n.t.Context(), "", time.Time{}, time.Time{})
	if err != nil {
		return err.Error()
	}
	return result.Line
}

func (n *node) wantChosen(text string) {
	n.t.Helper()
	if got := n.chosenLine(); !strings.HasPrefix(got, text) {
		n.t.Fatalf("a restore gives %q, want %q", got, text)
	}
}

// replacement is restored as by 'restore --if-needed'.
func (n *node) replacement() *node {
	other, cfg := n.sibling(), n.restoring("")
	cfg.Replaces = true
	must(n.t, coretest.ErrorOf(restorer.New(cfg, n.bucket.Bucket, nil).Restore(n.t.Context(), other.cfg.Data, time.Time{}, time.Time{})))
	must(n.t, broker.Amend(other.cfg, (*broker.Broker).SkipOffsets))
	return other
}

// asReleased stops the broker, and leaves its data and its target as release 0.2.0 did.
func (n *node) asReleased() {
	n.t.Helper()
	n.stop()
	cfg := n.cfg
	cfg.Uploader = nil
	must(n.t, broker.Amend(cfg, func(b *broker.Broker) error { return b.ChangeAccess(access.ClearParameter{Name: access.BackupTarget}) }))
	must(n.t, os.RemoveAll(n.inTarget(n.Status().Line+"/owner")))
	must(n.t, os.WriteFile(filepath.Join(n.cfg.Data, "backup-target"), nil, 0o600))
}

func TestAnAbsentTargetGetsNothing(t *testing.T) {
	for name, then := range map[string]func(*node) *node{
		"running":   func(n *node) *node { return n },
		"restarted": func(n *node) *node { n.start(); return n },
		"without its index": func(n *node) *node {
			n.stop()
			must(n.t, os.RemoveAll(filepath.Join(n.cfg.Data, "index")))
			n.start()
			return n
		},
		"repaired": func(n *node) *node { n.repair(); return n },
		"upgraded": func(n *node) *node { n.asReleased(); n.start(); return n },
		"from a one-off backup": func(n *node) *node {
			other := n.sibling()
			must(n.t, coretest.ErrorOf(n.broker.Backup(n.t.Context(), other.cfg.Data)))
			n.stop()
			other.start()
			return other
		},
	} {
		t.Run(name, func(t *testing.T) {
			withColdStream(t, func(t *testing.T, n *node, sent []int) {
				mount := n.unmount()
				n = then(n)
				coldBytes := n.coldBytes()
				sent = slices.Concat(sent, n.publish("s", batch), n.publish("s", batch))
				n.wantAbsent()
				coretest.Want(t, "objects", n.paths(""), nil)
				coretest.Want(t, "bytes that have left the disk", n.coldBytes(), coldBytes)
				mount()
				n.wantUpToDate()
				n.wantStream("s", sent)
				if n.coldBytes() <= coldBytes {
					t.Error("the stream keeps its messages on the disk")
				}
			})
		})
	}
}

func TestAReleasedTargetGetsAnIdentity(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.asReleased()
		mount := n.unmount()
		n.start()
		n.wantAbsent()
		mount()
		n.wantUpToDate()
		must(t, os.RemoveAll(n.inTarget(n.Status().Line+"/owner"))) // like a copy from before the upgrade
		pass(30 * time.Second)
		n.wantAbsent()
	})
}

func TestANewTargetTakesOneStep(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		mount := n.unmount()
		pass(30 * time.Second)
		n.wantAbsent()
		must(t, n.target().Init(t.Context()))
		n.wantUpToDate()
		n.wantRestorable()

		t.Log("the step counts once, and the old target is now the absent one")
		must(t, os.RemoveAll(n.inTarget(n.Status().Line)))
		pass(30 * time.Second)
		n.wantAbsent()
		mount()
		n.start()
		n.wantAbsent()
		must(t, n.target().Init(t.Context()))
		n.wantUpToDate()
		n.wantRestorable()
	})
}

func TestNamingTheOldTargetTakesTheNewOne(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		n.stop()
		folder, err := bucket.Open(t.TempDir(), bucket.Config{})
		must(t, err)
		n.former, n.bucket = ownership.New(n.bucket, nil), &faulty{Bucket: folder}
		n.start()
		sent = append(sent, n.publish("s", batch)...)
		n.wantUpToDate()
		n.wantStream("s", sent)
		n.unmount()
		n.start()
		n.wantAbsent()
	})
}

func TestAnOutdatedCopyOfTheTargetGetsNoOnlyCopy(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		mountCopy := n.snapshot()
		sent = append(sent, n.publish("s", batch)...)
		n.stop()
		mountReal := n.snapshot()
		mountCopy()
		n.start()
		sent = slices.Concat(sent, n.publish("s", batch), n.publish("s", batch))
		if n.upToDate() {
			t.Error("a target that lacks cold messages is up to date")
		}
		n.stop()
		mountReal()
		n.start()
		pass(time.Minute)
		n.wantUpToDate()
		n.wantStream("s", sent)
	})
}

func TestACopyChangesOnlyItsOwnLine(t *testing.T) {
	for name, copyOf := range map[string]func(*node) *node{
		"restored":           func(n *node) *node { return n.restored("", time.Time{}) },
		"restored if needed": (*node).replacement,
		"copied":             (*node).copied,
	} {
		t.Run(name, func(t *testing.T) {
			withColdStream(t, func(t *testing.T, n *node, sent []int) {
				line, first := n.Status().Line, n.stored()[0]
				n.stop()
				staging := copyOf(n)
				before := listing(t, n.bucket, "")
				staging.start()
				staging.erase(first)
				staging.wantStream("s", sent[1:])
				if left := staging.broker.Eraser.Unfinished(); len(left) != 1 || !strings.Contains(left[0].Holders[0].What, "--original "+line) {
					t.Errorf("the erasure is held by %+v", left)
				}
				staging.giveUp("s")
				coretest.Want(t, "unfinished erasures without the stream", len(staging.broker.Eraser.Unfinished()), 0)
				after := listing(t, n.bucket, "")
				maps.DeleteFunc(after, func(name string, _ int64) bool { return strings.Contains(name, staging.Status().Line) })
				coretest.Want(t, "the original's objects", after, before)
				n.start()
				n.wantUpToDate()
				n.wantStream("s", sent)
				n.wantChosen("several lines")
			})
		})
	}
}

func TestACopyIsToldOfItsParentsErasure(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		staging := n.restored("", time.Time{})
		staging.start()
		staging.stop()
		sent = append(sent, n.publish("s", batch)...)
		records := n.stored()
		n.erase(records[len(records)-2])
		staging.start()
		coretest.Want(t, "after an erasure of the parent's own", staging.Status().ErasedBy, "")
		staging.stop()
		n.erase(records[0])
		n.passDays(2)
		staging.start()
		coretest.Want(t, "after an erasure of a shared message", staging.Status().ErasedBy, n.Status().Line)
		staging.wantStream("s", sent[1:2*batch])
	})
}

func TestTheOwnersErasureFinishesThatOfACopy(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		staging, first := n.restored("", time.Time{}), n.stored()[0]
		staging.start()
		staging.erase(first)
		coretest.Want(t, "unfinished erasures", len(staging.broker.Eraser.Unfinished()), 1)
		n.erase(first)
		coretest.Want(t, "after the owner's erasure", len(staging.broker.Eraser.Unfinished()), 0)
	})
}

func TestATakeOverFencesTheOriginal(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		line, first := n.Status().Line, n.stored()[0]
		heir := n.restored("", time.Time{})
		heir.start()
		heir.erase(first)
		if _, err := n.source(heir.Status().Line).TakeOver(t.Context(), "", false); err == nil || !strings.Contains(err.Error(), "is running") {
			t.Fatalf("a take-over of a running broker returns %v", err)
		}
		n.wantUpToDate()
		coretest.Want(t, "the rival line", n.Status().Rival, heir.Status().Line)
		for range 2 {
			heir.takeOver("")
		}
		coretest.Want(t, "unfinished erasures", len(heir.broker.Eraser.Unfinished()), 0)
		coretest.Want(t, "stored", n.storedNumbers(), sent[1:])
		n.wantChosen(heir.Status().Line)
		heir.wantUpToDate()
		coretest.Want(t, "the rival line afterwards", heir.Status().Rival, "")

		heir.stop()
		before := listing(t, n.bucket, "")
		for range 2 {
			n.publish("s", batch)
			n.wantStopped("fenced")
			n.start()
		}
		n.stop()
		coretest.Want(t, "objects", listing(t, n.bucket, ""), before)

		t.Log("the line expires, and the fence and the fragments stay")
		heir.passDays(3)
		coretest.Want(t, "the original's line", n.paths(line), nil)
		n.start()
		n.wantStopped("fenced")
		heir.wantStream("s", sent[1:])
		heir.giveUp("s")
		n.wantFragments(0)
	})
}

func TestAnInterruptedTakeOverLeavesNoClaim(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.startShop()
		n.stop()
		heir := n.restored("", time.Time{})
		heir.start()
		line := heir.Status().Line
		heir.stop()
		before := listing(t, n.bucket, "")
		ctx, cancel := context.WithTimeout(t.Context(), ownership.ClaimTime/2)
		defer cancel()
		if _, err := n.source(line).TakeOver(ctx, "", false); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the take-over returns %v", err)
		}
		coretest.Want(t, "objects", listing(t, n.bucket, ""), before)
	})
}

func TestAnErasureReachesTheLinesThatWereTakenOver(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.startShop()
		n.connected(func(c *coretest.Client) { c.Stream("s", nil) })
		sent := n.publish("s", 2)
		line := n.Status().Line
		n.stop()
		heir := n.restored("", time.Time{})
		heir.start()
		heir.erase(heir.records("s")[sent[0]])
		for _, want := range [][]int{sent, sent[1:]} {
			old := n.restored(line, time.Time{})
			old.rehearse()
			old.wantStream("s", want)
			must(t, coretest.ErrorOf(n.source(heir.Status().Line).TakeOver(t.Context(), "", false)))
		}
	})
}

func TestAReplacementIsPreferredUntilTheOriginalReturns(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.stop()
		second := n.replacement()
		second.start()
		second.stop()
		third := second.replacement()
		third.start()
		n.wantChosen(third.Status().Line)
		n.start()
		n.wantChosen("several lines")
		third.takeOver(n.Status().Line)
		third.takeOver("")
		n.wantChosen(third.Status().Line)
	})
}

func TestARunningOriginalRefutesAClaimInTime(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.replacement().start()
		n.wantChosen("several lines")
	})
}

func TestOnlyASoleOriginalInheritsFromADeletedLine(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, sent []int) {
		line, records := n.Status().Line, n.stored()
		n.stop()
		staging, heir := n.restored("", time.Time{}), n.restored("", time.Time{})
		staging.start()
		heir.start()
		must(t, os.RemoveAll(n.inTarget(line)))
		staging.erase(records[0])
		coretest.Want(t, "stored", n.storedNumbers(), sent)
		staging.stop()
		must(t, os.RemoveAll(n.inTarget(staging.Status().Line)))
		heir.erase(records[1])
		coretest.Want(t, "stored", n.storedNumbers(), slices.Delete(sent, 1, 2))
	})
}

// limited is a bucket with a size, in which a lifecycle rule may archive objects.
type limited struct {
	bucket.Bucket
	t        *testing.T
	size     int64  // 0 is no limit
	archives string // a part of the names
}

func (l *limited) used() (bytes int64) {
	for size := range maps.Values(listing(l.t, l.Bucket, "")) {
		bytes += size + 1
	}
	return bytes
}

func (l *limited) Put(ctx context.Context, name string, data []byte) error {
	if l.size > 0 && l.used()+int64(len(data)) >= l.size {
		return syscall.ENOSPC
	}
	return l.Bucket.Put(ctx, name, data)
}

func (l *limited) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Object, error] {
	return func(yield func(bucket.Object, error) bool) {
		for object, err := range l.Bucket.List(ctx, prefix, after) {
			if object.Archived = l.archives != "" && strings.Contains(object.Name, l.archives); !yield(object, err) {
				return
			}
		}
	}
}

// limit stops the broker, and returns its target.
func (n *node) limit() *limited {
	n.stop()
	l := &limited{Bucket: n.bucket.Bucket, t: n.t}
	n.bucket = &faulty{Bucket: l}
	return l
}

func TestAFullTargetDeletesWhatHasExpired(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		inFakeTime(t, func(t *testing.T, n *node) {
			n.keep = 30 * day
			n.start()
			n.passDays(4)
			if upgraded {
				n.asReleased()
			}
			disk := n.limit()
			disk.size = disk.used()
			pass(3 * day)
			n.start()
			n.wantProblem(syscall.ENOSPC.Error())
			n.keep = day
			n.start()
			n.wantUpToDate()
		})
	}
}

func TestAnArchivedOrLostObjectIsNotUpToDate(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		store := n.limit()
		for _, store.archives = range []string{"/files/", "/log/", cold.Root} {
			n.start()
			if n.upToDate() || !n.Status().Unreadable || !strings.Contains(n.Status().Problem, "is archived") {
				t.Errorf("with %s archived, the status is %+v", store.archives, n.Status())
			}
			n.stop()
		}
		store.archives = ""
		n.start()
		n.wantUpToDate()
		path := n.paths(cold.Root)[0]
		must(t, os.Rename(path, path+".away"))
		if n.upToDate() || !n.Status().Unreadable || !strings.Contains(n.Status().Problem, "for the offsets 0 to") {
			t.Errorf("without a fragment, the status is %+v", n.Status())
		}
		must(t, os.Rename(path+".away", path))
		n.wantUpToDate()
	})
}

func TestVerifyFindsADamagedNoteOfAnErasure(t *testing.T) {
	withColdStream(t, func(t *testing.T, n *node, _ []int) {
		n.erase(n.stored()[0])
		must(t, os.Truncate(n.objects("erased/0/*")[0], 20))
		if faults := n.faults(""); len(faults) != 1 || !strings.Contains(faults[0], "it lists erased messages") {
			t.Errorf("the faults are %q", faults)
		}
	})
}

func (n *node) records(name string) map[int]segment.Record {
	_, records := n.readRecords(name)
	return records
}
