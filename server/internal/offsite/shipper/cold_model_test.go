package shipper_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Several brokers share one target, and each deletes from it. No broker and no restorable time may lose a message to that.
func TestFragmentsStayExactlyAsLongAsTheyAreNeeded(t *testing.T) {
	for seed := range uint64(testsize.Pick(1, 1, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				m := newModel(n, seed)
				for range testsize.Pick(20, 30, 60) {
					m.step()
				}
				m.checkBrokers()
				m.checkMoments(testsize.Pick(3, 4, 1000))
				m.finish()
			})
		})
	}
}

const (
	mostBrokers = 3
	keptTime    = 48 * time.Hour
)

var retentions = map[string]amqp.Table{
	"all":   nil,
	"sized": {"x-max-length-bytes": int64(20 * bodyBytes)},
	"aged":  {"x-max-age": "48h"},
}

var streamNames = slices.Sorted(maps.Keys(retentions))

// content is what a broker has been sent. The slices are never appended to in place.
type content struct {
	sent    map[string][]int     // by stream
	deleted map[string]time.Time // when a stream or the virtual host was deleted
}

func (c content) clone() content { return content{maps.Clone(c.sent), maps.Clone(c.deleted)} }

func (c content) has(name string) bool { return c.deleted[name].IsZero() }

func (c content) canUndo(name string) bool { return time.Since(c.deleted[name]) < undoTime-time.Hour }

type member struct {
	*node
	content
	needs []string // the lines that an operator must not delete
}

// moment is what a restore of a line to a time must have.
type moment struct {
	line string
	time time.Time
	content
}

type model struct {
	*rand.Rand
	t       *testing.T
	first   *node
	members []*member // running or stopped; the others are gone for good
	moments []moment
	sentAt  map[int]time.Time
}

func newModel(n *node, seed uint64) *model {
	b := &member{node: n, content: content{map[string][]int{}, map[string]time.Time{}}}
	m := &model{Rand: rand.New(rand.NewPCG(seed, 1)), t: n.t, first: n, members: []*member{b}, sentAt: map[int]time.Time{}}
	if seed%2 == 1 { // then fragments are trimmed too
		n.cfg.MaxHistoryTime = undoTime
	}
	n.startShop()
	for _, name := range streamNames {
		m.declare(b, name)
	}
	m.settle()
	return m
}

func pick[T any](m *model, all []T) T { return all[m.IntN(len(all))] }

func (m *model) running() []*member {
	return slices.DeleteFunc(slices.Clone(m.members), func(b *member) bool { return b.broker == nil })
}

func (m *model) step() {
	type action struct {
		name string
		do   func(*member)
	}
	b, someDays := pick(m, m.members), func(*member) { m.passDays(1 + m.IntN(3)) }
	a := pick(m, []action{
		{"publish", m.publish},
		{"publish", m.publish},
		{"publish", m.publish},
		{"publish while puts fail", m.publishOrphans},
		{"restart", func(b *member) { b.start() }},
		{"pass days", someDays},
		{"pass days", someDays},
		{"delete or undo a stream", m.toggleStream},
		{"delete or undo a stream", m.toggleStream},
		{"delete or undo the host", m.toggleHost},
		{"undo late", m.undoLate},
		{"start afresh", m.startAfresh},
		{"restore", m.restore},
		{"copy", m.copy},
		{"clone", m.clone},
		{"begin a line", m.beginLine},
		{"retire", m.retire},
		{"delete dead lines", func(*member) { m.deleteDeadLines() }},
	})
	if b.broker == nil {
		a = action{"start", func(b *member) { b.start() }}
	}
	m.t.Logf("broker %d: %s", slices.Index(m.members, b), a.name)
	a.do(b)
	m.settle()
}

// settle waits for the uploads, and notes what each line has now.
func (m *model) settle() {
	pass(12 * time.Second)
	for _, b := range m.running() {
		status := b.Status()
		if b.needs = append(b.needs, status.Line); status.UpToDate() {
			b.needs, m.moments = []string{status.Line}, append(m.moments, moment{status.Line, time.Now(), b.clone()})
		}
	}
	pass(time.Second)
}

func (m *model) declare(b *member, name string) {
	b.connected(func(c *coretest.Client) { c.Stream(name, retentions[name]) })
	b.sent[name], b.deleted[name] = nil, time.Time{}
	m.send(b, name)
}

func (m *model) send(b *member, name string) {
	now, sent := time.Now(), b.publish(name, 1+m.IntN(2*batch))
	for _, number := range sent {
		m.sentAt[number] = now
	}
	b.sent[name] = slices.Concat(b.sent[name], sent)
}

func (m *model) publish(b *member) {
	for _, name := range streamNames {
		if b.has(shop) && b.has(name) && m.IntN(3) > 0 {
			m.send(b, name)
		}
	}
}

func (m *model) publishOrphans(b *member) {
	b.bucket.delaysFragments.Store(true)
	m.publish(b)
	b.bucket.delaysFragments.Store(false)
	if m.IntN(2) == 0 {
		b.bucket.deliver(m.t)
	}
}

func (m *model) passDays(days int) {
	running := m.running()
	for _, b := range running {
		b.leaveHistory()
	}
	for range days {
		for _, b := range running {
			b.stop()
		}
		pass(day)
		for _, b := range running {
			b.start()
		}
		m.settle()
	}
	m.checkBrokers()
	m.checkMoments(testsize.Pick(1, 1, 3))
}

func (m *model) toggleStream(b *member) {
	switch name := pick(m, streamNames); {
	case !b.has(shop):
		m.toggleHost(b)
	case b.has(name):
		b.deleteStream(name)
		b.deleted[name] = time.Now()
	case b.canUndo(name):
		b.undoDeletion(name)
		b.deleted[name] = time.Time{}
		m.checkStream(b.node, b.content, name)
	default:
		m.declare(b, name)
	}
}

func (m *model) toggleHost(b *member) {
	switch {
	case b.has(shop):
		must(m.t, b.broker.ChangeAccessBy(operator, access.DeleteVHost{Name: shop}))
		b.deleted[shop] = time.Now()
		return
	case b.canUndo(shop):
		b.undoHost()
	default:
		b.openShop()
		for _, name := range streamNames {
			m.declare(b, name)
		}
	}
	b.deleted[shop] = time.Time{}
	m.check(b.node, b.content)
}

// undoLate undoes a deletion after all bases from before it have expired.
func (m *model) undoLate(b *member) {
	name := pick(m, streamNames)
	switch {
	case !b.has(shop):
		m.toggleHost(b)
	case !b.has(name) || m.IntN(3) == 0:
		m.toggleHost(b)
		m.passDays(4)
		m.toggleHost(b)
	default:
		b.deleteStream(name)
		b.deleted[name] = time.Now()
		m.passDays(4)
		b.undoDeletion(name)
		b.deleted[name] = time.Time{}
		m.checkStream(b.node, b.content, name)
	}
}

// startAfresh lets one broker give up all of its fragments, which others may share.
func (m *model) startAfresh(b *member) {
	if b.has(shop) {
		m.toggleHost(b)
	}
	running := m.running()
	for _, each := range running {
		each.stop()
	}
	pass(undoTime)
	for _, each := range running {
		each.start()
	}
	m.passDays(3)
	m.toggleHost(b)
}

var operator = access.Author{User: "ann"}

func (n *node) undoHost() {
	r := n.broker.Registry()
	inGroup := func(_ int, deleted *access.VHost, dryRun bool) (*api.UndoneBulk, error) {
		return r.UndoInGroup(deleted, operator, dryRun)
	}
	must(n.t, coretest.ErrorOf(r.UndoHost(topology.HostUndo{Name: shop, By: operator, InGroup: inGroup})))
}

// add starts another broker. It makes room by retiring one other than from.
func (m *model) add(n *node, c content, from *member) {
	if others := slices.DeleteFunc(slices.Clone(m.members), func(b *member) bool { return b == from }); len(m.members) == mostBrokers {
		m.retire(pick(m, others))
	}
	n.start()
	m.members = append(m.members, &member{n, c.clone(), nil})
}

func (m *model) retire(b *member) {
	if len(m.members) > 1 {
		b.stop()
		m.members = slices.DeleteFunc(m.members, func(other *member) bool { return other == b })
	}
}

// restore starts a child line at any time of any line. b goes on, or stops for a while.
func (m *model) restore(b *member) {
	if restorable := m.restorable(); len(restorable) > 0 {
		at := pick(m, restorable)
		if m.IntN(2) == 0 {
			b.stop()
		}
		m.add(b.restored(at.line, at.time), at.content, b)
	}
}

// copy lets a copy continue the line. The original diverges when it is next started.
func (m *model) copy(b *member) { m.add(b.copied(), b.content, b) }

// clone starts both disks. The later one diverges.
func (m *model) clone(b *member) {
	m.add(b.cloned(), b.content, b)
	b.start()
}

// beginLine repairs a broker, or follows the advice for one that has diverged.
func (m *model) beginLine(b *member) {
	if !b.Status().Stopped {
		b.repair()
		return
	}
	b.stop()
	must(m.t, os.Rename(filepath.Join(b.cfg.Data, groupdir.BackupLine), filepath.Join(b.cfg.Data, groupdir.BackupParent)))
	b.start()
}

func (m *model) folders() []string {
	folders, err := m.first.bucket.Folders(m.t.Context(), "")
	must(m.t, err)
	return slices.DeleteFunc(folders, func(name string) bool { return name+"/" == cold.Root })
}

func (m *model) deleteDeadLines() {
	for _, line := range m.folders() {
		if !slices.ContainsFunc(m.members, func(b *member) bool { return slices.Contains(b.needs, line) }) {
			must(m.t, os.RemoveAll(m.first.inTarget(line)))
		}
	}
}

// restorable returns the moments that 'restore --list' offers. The last of a line may lie after its last record.
func (m *model) restorable() []moment {
	spans := map[string][]restoring.Span{}
	for _, line := range m.folders() {
		if len(m.first.paths(line+"/0/bases/")) > 0 {
			list, err := m.first.source(line).List(m.t.Context())
			must(m.t, err)
			spans[line] = list[0].Spans
		}
	}
	return slices.DeleteFunc(slices.Clone(m.moments), func(at moment) bool {
		return len(spans[at.line]) != 1 || at.time.Before(spans[at.line][0].From)
	})
}

func (m *model) checkBrokers() {
	for _, b := range m.running() {
		m.check(b.node, b.content)
	}
}

// checkMoments verifies all lines, and rehearses some restores with all the undos that they allow. The oldest time is the most at risk.
func (m *model) checkMoments(most int) {
	restorable := m.restorable()
	lines := map[string]bool{}
	for _, at := range restorable {
		lines[at.line] = true
	}
	for line := range lines {
		if faults := m.first.faults(line); len(faults) > 0 {
			m.t.Fatalf("line %s has the faults %s", line, strings.Join(faults, "\n"))
		}
	}
	if others := restorable[min(m.IntN(2), len(restorable)):]; len(restorable) > most {
		m.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		restorable = restorable[:most]
	}
	for _, at := range restorable {
		m.t.Logf("rehearse line %s at %v", at.line, at.time)
		n, c := m.first.restored(at.line, at.time), at.clone()
		n.rehearse()
		if !c.has(shop) && c.canUndo(shop) {
			n.undoHost()
			delete(c.deleted, shop)
		}
		for _, name := range streamNames {
			if c.has(shop) && !c.has(name) && c.canUndo(name) {
				n.undoDeletion(name)
				delete(c.deleted, name)
			}
		}
		m.check(n, c)
		n.stop()
		must(m.t, os.RemoveAll(n.cfg.Data))
	}
}

func (m *model) check(n *node, c content) {
	for _, name := range streamNames {
		if c.has(shop) && c.has(name) {
			m.checkStream(n, c, name)
		}
	}
}

// checkStream checks that a reader gets the newest messages, each once, and at least those within the retention.
func (m *model) checkStream(n *node, c content, name string) {
	m.t.Helper()
	pass(time.Second) // for the retention
	got, sent := n.read(name), c.sent[name]
	least := len(sent)
	switch name {
	case "sized":
		least = 1 // whole fragments expire, and one may have all other messages
	case "aged":
		least = len(slices.DeleteFunc(slices.Clone(sent), func(number int) bool { return time.Since(m.sentAt[number]) >= keptTime }))
	}
	if len(got) < least || len(got) > len(sent) || !slices.Equal(got, sent[len(sent)-len(got):]) {
		m.t.Fatalf("stream %s has %v, want at least the last %d of %v", name, got, least, sent)
	}
}

// finish leaves one broker without streams, and checks that no fragment stays.
func (m *model) finish() {
	b := pick(m, m.members)
	for _, other := range slices.Clone(m.members) {
		if other.broker == nil {
			other.start()
			m.check(other.node, other.content)
		}
	}
	for _, other := range slices.Clone(m.members) {
		if other != b {
			m.retire(other)
		}
	}
	b.bucket.deliver(m.t)
	m.settle()
	if !new(b.Status()).UpToDate() { // it has diverged, and takes the target over
		m.beginLine(b)
		b.stop()
		b.needs = nil
		m.deleteDeadLines()
		b.start()
		m.settle()
	}
	m.deleteDeadLines()
	must(m.t, os.RemoveAll(b.inTarget(b.Status().Line+"/holds")))
	b.passDays(1)
	m.check(b.node, b.content)
	if b.has(shop) {
		m.toggleHost(b)
	}
	b.outlastUndo()
	b.wantFragments(0)
}
