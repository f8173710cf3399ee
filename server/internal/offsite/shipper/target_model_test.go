package shipper_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

var (
	firstSeed = flag.Uint64("targets.first", 0, "the first seed of the model of targets")
	seeds     = flag.Uint64("targets.seeds", 0, "the number of its seeds, if not the test size's")
)

func seedCount() uint64 { return cmp.Or(*seeds, uint64(testsize.Pick(1, 4, 500))) }

// Brokers with the same settings share a location whose disk comes and goes. After each step, every line must restore to exactly what its
// own broker has confirmed and not removed, and no reader may get what that broker has erased.
func TestEveryLineRestoresWhatItsBrokerConfirmed(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+seedCount(); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runTargetModel(t, seed, newFolder) })
	}
}

func newFolder(t *testing.T) bucket.Bucket {
	folder, err := bucket.Open(t.TempDir(), bucket.Config{})
	must(t, err)
	return folder
}

func runTargetModel(t *testing.T, seed uint64, newDisk func(*testing.T) bucket.Bucket) {
	at := &location{home: newDisk(t), bare: newDisk(t), other: newDisk(t), next: newDisk(t)}
	synctest.Test(t, func(t *testing.T) {
		m := newTargetModel(t, seed, at)
		for range 20 {
			must(t, m.run(m.pickStep()))
		}
		must(t, m.run("mount"))
	})
}

// The control shows that the model notices a loss if brokers do not check the target's identity.
func TestTheModelOfTargetsFailsWithoutTheIdentityCheck(t *testing.T) {
	for _, blind := range []bool{false, true} {
		at := &location{home: newFolder(t), bare: newFolder(t), other: newFolder(t), blind: blind}
		synctest.Test(t, func(t *testing.T) {
			err := newTargetModel(t, 0, at).run("unmount", "upload", "publish", "publish", "publish", "mount")
			if blind != errors.Is(err, errContent) || !blind && err != nil {
				t.Errorf("without the check: %t; the model finds: %v", blind, err)
			}
		})
	}
}

// location is where the brokers look for their target.
type location struct {
	home, bare, other bucket.Bucket
	next              bucket.Bucket // the home after a change of target; nil once it is taken
	// blind answers all questions about a line's identity from home, as if the brokers did not ask them.
	blind bool

	away atomic.Pointer[bucket.Bucket] // what is there in place of home
	full atomic.Bool
}

func (l *location) present() bucket.Bucket {
	if away := l.away.Load(); away != nil {
		return *away
	}
	return l.home
}

func (l *location) about(name string) bucket.Bucket {
	if l.blind && (strings.Contains(name, "/line") || strings.Contains(name, "/owner/")) {
		return l.home
	}
	return l.present()
}

func (l *location) String() string { return l.home.String() }

func (l *location) Put(ctx context.Context, name string, data []byte) error {
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return l.about(name).Put(ctx, name, data)
}

func (l *location) Get(ctx context.Context, name string) ([]byte, error) {
	return l.about(name).Get(ctx, name)
}

func (l *location) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Object, error] {
	if strings.HasSuffix(after, "/l") { // the listing of a line's facts
		return l.about("/owner/").List(ctx, prefix, after)
	}
	return l.about(prefix).List(ctx, prefix, after)
}

func (l *location) Folders(ctx context.Context, prefix string) ([]string, error) {
	return l.present().Folders(ctx, prefix)
}

func (l *location) Delete(ctx context.Context, name string) error {
	return l.present().Delete(ctx, name)
}

func (l *location) Purge(ctx context.Context, prefix string) error {
	return l.present().Purge(ctx, prefix)
}

func (l *location) Versioned() bool { return l.home.Versioned() }

const eventsStream = "events"

// messages is what a broker has confirmed and not removed. The slices are never changed in place.
type messages struct {
	orders, events []int
	erased         []int     // by this broker, or by its original before the restore
	deleted        time.Time // when the stream was deleted; zero while it exists
}

// tenant is a broker of the model.
type tenant struct {
	*node
	messages
	line     string
	parent   *tenant
	uploaded messages         // when its backup was last up to date
	owns     []*tenant        // itself, and those that it has taken over
	mayLack  []int            // the cold messages that their owner has erased
	checked  map[string]int64 // its line's objects at the last restore

	cleared []int // the messages that it has erased itself
	// earlier is what the line had at the time earlierAt, before its last erasure. The time is zero if it cannot be restored.
	earlier   messages
	earlierAt time.Time
}

type targetModel struct {
	*rand.Rand
	t       *testing.T
	at      *location
	brokers []*tenant
	sentBy  map[int]*tenant
	objects map[string]int64 // of the home disk after the last step
	foreign map[string]int64 // of the other disk

	fragments map[string]fragment // all that the home disk has ever had, by name
	revived   map[string]bool     // the names of those that have come back
}

func newTargetModel(t *testing.T, seed uint64, at *location) *targetModel {
	m := &targetModel{Rand: rand.New(rand.NewPCG(seed, 2)), t: t, at: at, sentBy: map[int]*tenant{}, fragments: map[string]fragment{}, revived: map[string]bool{}}
	if seed%2 == 1 { // the other disk is another broker's target
		stranger := newNode(t, &faulty{Bucket: at.other})
		stranger.startShop()
		stranger.stop()
	}
	m.foreign = listing(t, at.other, "")
	n := newNode(t, &faulty{Bucket: at})
	n.startShop()
	n.connected(func(c *coretest.Client) {
		c.Stream(eventsStream, nil)
		c.Durable(ordersQueue)
	})
	m.add(n, nil)
	must(t, m.run("upload"))
	return m
}

func (m *targetModel) add(n *node, parent *tenant) {
	b := &tenant{node: n, line: n.Status().Line, parent: parent}
	if b.owns = []*tenant{b}; parent != nil {
		b.messages, b.mayLack = parent.uploaded, slices.Clone(parent.mayLack)
	}
	m.brokers = append(m.brokers, b)
}

func (m *targetModel) healthy() bool { return m.at.away.Load() == nil && !m.at.full.Load() }

func (m *targetModel) pickStep() string {
	steps := []string{"publish", "publish", "publish", "consume", "erase", "erase", "erase without backup", "lose index", "delete or undo", "kill -9", "expire", "upload"}
	if m.healthy() {
		steps = append(steps, "unmount", "swap", "fill", "restore", "restore", "restore", "take over", "revive", "revive", "lose notes", "change target")
	} else {
		steps = append(steps, "mount", "mount", "mount", "swap")
	}
	return steps[m.IntN(len(steps))]
}

func (m *targetModel) run(steps ...string) error {
	for _, step := range steps {
		b := m.brokers[m.IntN(len(m.brokers))]
		m.t.Logf("line %s: %s", b.line, step)
		if err := m.take(step, b); err != nil {
			return err
		}
		if err := m.check(); err != nil {
			return fmt.Errorf("after the step %q: %w", step, err)
		}
	}
	return nil
}

func (m *targetModel) take(step string, b *tenant) error {
	switch step {
	case "publish":
		m.publish(b)
	case "consume":
		if len(b.orders) > 0 {
			b.connected(func(c *coretest.Client) {
				c.MustConsume(ordersQueue, queue.Consumer{Tag: "worker", Limit: 1})
				pass(time.Second)
				c.Ack(c.Sink.Take()[0].Tag, false)
			})
			b.orders = b.orders[1:]
		}
	case "erase":
		m.erase(b, func(r segment.Record) { b.erase(r) })
	case "erase without backup":
		m.erase(b, b.eraseWithoutBackup)
	case "lose index":
		b.loseIndex()
	case "lose notes":
		m.loseNotes(b)
	case "revive":
		m.revive()
	case "change target":
		m.changeTarget()
	case "delete or undo":
		m.deleteOrUndo(b)
	case "kill -9":
		m.publish(b)
		pass(time.Duration(m.IntN(8000)) * time.Millisecond)
		b.kill()
	case "expire":
		m.expire()
	case "unmount":
		m.at.away.Store(&m.at.bare)
		m.publish(b) // before any check can notice
	case "swap":
		m.at.away.Store(&m.at.other)
		m.publish(b)
	case "fill":
		m.at.full.Store(true)
	case "mount":
		m.at.away.Store(nil)
		m.at.full.Store(false)
	case "restore":
		m.restore(b)
	case "take over":
		return m.takeOver(b)
	}
	return nil
}

func (m *targetModel) publish(b *tenant) {
	b.orders = slices.Concat(b.orders, b.send(ordersQueue, 1))
	if b.deleted.IsZero() {
		sent := b.send(eventsStream, batch+m.IntN(3))
		for _, number := range sent {
			m.sentBy[number] = b
		}
		b.events = slices.Concat(b.events, sent)
	}
}

func without(numbers []int, gone int) []int {
	return slices.DeleteFunc(slices.Clone(numbers), func(n int) bool { return n == gone })
}

// erase erases a message that the broker can read now.
func (m *targetModel) erase(b *tenant, erase func(segment.Record)) {
	name := ordersQueue
	if b.deleted.IsZero() && m.IntN(3) > 0 {
		name = eventsStream
	}
	numbers, records := b.readRecords(name)
	if len(numbers) == 0 {
		return
	}
	number := numbers[m.IntN(len(numbers))]
	if m.healthy() && b.upToDate() {
		b.earlier, b.earlierAt = b.messages, time.Now()
		pass(time.Second)
		b.writeChunks(1) // a time after the last record would lie in the gap that a run without the backup leaves
	}
	erase(records[number])
	b.erased, b.cleared = slices.Concat(b.erased, []int{number}), append(b.cleared, number)
	b.orders, b.events = without(b.orders, number), without(b.events, number)
	for _, other := range m.brokers {
		if name == eventsStream && other != b && m.mayOwn(b, other, number) {
			other.mayLack = append(other.mayLack, number)
		}
	}
}

// mayOwn reports whether a broker may own the object in which another has a message: it has published it, or uploaded it for its copies.
func (m *targetModel) mayOwn(b, other *tenant, number int) bool {
	for at := other.parent; at != nil; at = at.parent {
		if slices.Contains(b.owns, at) {
			return true
		} else if at == m.sentBy[number] {
			break
		}
	}
	return false
}

func (m *targetModel) deleteOrUndo(b *tenant) {
	switch {
	case b.deleted.IsZero():
		b.deleteStream(eventsStream)
		b.deleted = time.Now()
	case time.Since(b.deleted) < undoTime-time.Hour && m.at.away.Load() == nil:
		b.undoDeletion(eventsStream)
		b.deleted = time.Time{}
	default:
		b.connected(func(c *coretest.Client) { c.Stream(eventsStream, nil) })
		b.events, b.deleted = nil, time.Time{}
	}
}

// kill restarts the broker on what its folder has now. It sends no further request.
func (n *node) kill() {
	n.bucket.down.Store(true)
	f := &coretest.Fixture{TB: n.t, Broker: n.broker, Config: n.cfg}
	left := f.CopyData()
	n.stop()
	must(n.t, os.Rename(filepath.Join(n.cfg.Data, "backup-origin"), filepath.Join(left, "backup-origin"))) // so it is no copy
	n.cfg.Data = left
	n.bucket.down.Store(false)
	n.start()
}

// expire lets so much time pass that the bases so far expire.
func (m *targetModel) expire() {
	for range 2 {
		for _, b := range m.brokers {
			b.stop()
			b.earlierAt = time.Time{}
		}
		pass(2 * day)
		for _, b := range m.brokers {
			b.start()
		}
	}
}

// restore starts a copy with the same settings beside its original.
func (m *targetModel) restore(b *tenant) {
	if len(m.brokers) < mostBrokers {
		n := b.restored(b.line, time.Time{})
		n.bucket = &faulty{Bucket: m.at}
		n.start()
		m.add(n, b)
	}
}

// takeOver lets a copy replace its original, which runs on for a while.
func (m *targetModel) takeOver(b *tenant) error {
	old := b.parent
	if !slices.Contains(m.brokers, old) {
		return nil
	}
	b.takeOver("")
	b.owns = append(b.owns, old.owns...)
	for _, other := range m.brokers { // its erasures so far now reach the original's objects
		for _, number := range other.events {
			if other != b && !slices.Contains(b.events, number) && m.mayOwn(b, other, number) {
				other.mayLack = append(other.mayLack, number)
			}
		}
	}
	before := listing(m.t, m.at.home, old.line)
	m.publish(old)
	pass(20 * time.Second)
	if after := listing(m.t, m.at.home, old.line); !maps.Equal(before, after) || !old.Status().Stopped {
		return fmt.Errorf("the original is not fenced: %+v", old.Status())
	}
	old.stop()
	m.brokers = slices.DeleteFunc(m.brokers, func(other *tenant) bool { return other == old })
	return nil
}

var errContent = errors.New("wrong messages")

func (m *targetModel) check() error {
	pass(25 * time.Second)
	if m.at.blind && !m.healthy() { // the control must fail by a loss, not by a status
		return nil
	}
	present := m.at.away.Load() == nil
	for _, b := range m.brokers {
		if m.healthy() && !b.upToDate() {
			pass(time.Minute) // the longest pause of a retry
		}
		if err := m.compare(b.node, b, b.messages, present); err != nil {
			return fmt.Errorf("the broker of line %s: %w", b.line, err)
		}
		switch upToDate, status := b.upToDate(), b.Status(); {
		case upToDate && present:
			b.uploaded = b.messages
		case m.healthy(), !present && (upToDate || !status.Stopped):
			return fmt.Errorf("the broker of line %s has the status %+v", b.line, status)
		}
	}
	// A store is identified only every 10 s, so it may get a few objects that are never read.
	if bare, other := listing(m.t, m.at.bare, ""), listing(m.t, m.at.other, ""); bucket.IsFolder(m.at) && (len(bare) > 0 || !maps.Equal(other, m.foreign)) {
		return fmt.Errorf("an absent target was changed: %v, %v", bare, other)
	}
	return cmp.Or(m.checkFragments(), m.checkRestores())
}

// checkRestores restores the lines that a step can have changed: those with other objects, or all if any cold object is gone
// or back.
func (m *targetModel) checkRestores() error {
	before := m.objects
	m.objects = listing(m.t, m.at.home, "")
	lostCold := slices.ContainsFunc(slices.Collect(maps.Keys(before)), func(name string) bool {
		return strings.HasPrefix(name, "cold/") && m.objects[name] != before[name]
	})
	for _, b := range m.brokers {
		own := maps.Clone(m.objects)
		maps.DeleteFunc(own, func(name string, _ int64) bool { return !strings.HasPrefix(name, b.line) })
		if maps.Equal(own, b.checked) && !lostCold {
			continue
		}
		b.checked = own
		if err := m.checkRestore(b, time.Time{}, b.uploaded); err != nil {
			return err
		}
		if err := m.checkErasedInLine(b); err != nil {
			return err
		}
	}
	return nil
}

// atHome returns a node with an empty folder, which sees the home disk even while that is away.
func (m *targetModel) atHome(b *tenant) *node {
	n := b.sibling()
	n.bucket = &faulty{Bucket: m.at.home}
	return n
}

func (m *targetModel) checkRestore(b *tenant, until time.Time, want messages) error {
	n := m.atHome(b)
	if _, err := n.source(b.line).Restore(m.t.Context(), n.cfg.Data, time.Time{}, until); err != nil {
		return fmt.Errorf("restore line %s: %w", b.line, err)
	}
	n.rehearse()
	err := m.compare(n, b, want, true)
	n.stop()
	if err := errors.Join(err, os.RemoveAll(n.cfg.Data)); err != nil {
		return fmt.Errorf("the restore of line %s until %v: %w", b.line, until, err)
	}
	return nil
}

// compare reads a broker's messages. It may lack those that their owner has erased, but only if it was told.
func (m *targetModel) compare(n *node, b *tenant, want messages, withStream bool) error {
	if got := n.read(ordersQueue); !slices.Equal(got, want.orders) {
		return fmt.Errorf("%w: the queue has %v, want %v", errContent, got, want.orders)
	}
	if !withStream || !want.deleted.IsZero() {
		return nil
	}
	got := n.read(eventsStream)
	left := slices.DeleteFunc(slices.Clone(want.events), func(number int) bool { return slices.Contains(b.mayLack, number) && !slices.Contains(got, number) })
	if !slices.Equal(got, left) {
		return fmt.Errorf("%w: the stream has %v, want %v", errContent, got, left)
	}
	if len(left) < len(want.events) {
		if len(listing(m.t, m.at.home, b.line+"/owner/erased-")) == 0 && (b.parent == nil || !containsAll(b.parent.mayLack, b.mayLack)) {
			return fmt.Errorf("%w: the stream has %v of %v, and the broker was not told", errContent, got, want.events)
		}
	}
	return nil
}

func containsAll(all, some []int) bool {
	return !slices.ContainsFunc(some, func(n int) bool { return !slices.Contains(all, n) })
}
