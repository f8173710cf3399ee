package shipper_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

// fragment is an object that the model has read itself, without the broker's code.
type fragment struct {
	object  []byte
	numbers []int // of the bodies among its bytes
}

// placeOf returns what the name of a fragment shares with those of its rewrites: the folder and the last offset.
func placeOf(name string) string { return name[:strings.LastIndexByte(name, '/')+21] }

// revive brings back the deleted fragments, as the removal of a versioned bucket's delete markers does. In half of the cases their rewrites are lost.
func (m *targetModel) revive() {
	present, replace := listing(m.t, m.at.home, cold.Root), m.IntN(2) == 0
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(m.fragments)), func(name string) bool { return present[name] != 0 })
	for _, name := range gone {
		must(m.t, m.at.home.Put(m.t.Context(), name, m.fragments[name].object))
		m.revived[name] = true
		for other := range present {
			if replace && placeOf(other) == placeOf(name) {
				must(m.t, m.at.home.Delete(m.t.Context(), other))
			}
		}
	}
	for _, b := range m.brokers {
		b.start()
		b.checked = nil
	}
}

func (m *targetModel) loseNotes(b *tenant) {
	b.stop()
	for name := range listing(m.t, m.at.home, b.line+"/erased/") {
		must(m.t, m.at.home.Delete(m.t.Context(), name))
	}
	b.start()
}

// changeTarget moves the only broker to another target. It reads its older cold messages in the former one.
func (m *targetModel) changeTarget() {
	if len(m.brokers) > 1 || m.at.next == nil {
		return
	}
	b := m.brokers[0]
	b.stop()
	b.former = ownership.New(m.at.home, nil)
	m.at.home, m.at.next = m.at.next, nil
	b.earlierAt, m.fragments = time.Time{}, map[string]fragment{}
	b.start()
}

// checkFragments searches the bytes of every fragment. None may have what its owner has finished erasing, unless it has come back. A rewrite
// may lack only what some broker has erased.
func (m *targetModel) checkFragments() error {
	var erased []int
	for _, b := range m.brokers {
		erased = append(erased, b.mayLack...)
		for _, owned := range b.owns {
			erased = append(erased, owned.erased...)
		}
	}
	for name := range listing(m.t, m.at.home, cold.Root) {
		f, err := m.readFragment(name)
		if errors.Is(err, bucket.ErrNotFound) {
			continue
		} else if err != nil {
			return err
		}
		for other, version := range m.fragments {
			if placeOf(other) == placeOf(name) && !containsAll(slices.Concat(f.numbers, erased), version.numbers) {
				return fmt.Errorf("%w: %s has %v of %v, and only %v are erased", errContent, name, f.numbers, version.numbers, erased)
			}
		}
		for _, b := range m.brokers {
			owned := slices.ContainsFunc(b.owns, func(owned *tenant) bool { return strings.Contains(name, owned.line) })
			if owned && !m.revived[name] && m.healthy() && len(b.broker.Eraser.Unfinished()) == 0 && containsAny(f.numbers, b.cleared) {
				return fmt.Errorf("%w: %s has %v, although line %s has erased %v", errContent, name, f.numbers, b.line, b.cleared)
			}
		}
	}
	return nil
}

func (m *targetModel) readFragment(name string) (f fragment, err error) {
	const header, checksum = 25, 4
	if f, known := m.fragments[name]; known {
		return f, nil
	}
	if f.object, err = m.at.home.Get(m.t.Context(), name); err != nil {
		return f, err
	}
	content, err := s2.Decode(nil, f.object[header:len(f.object)-checksum])
	f.numbers = numbersIn(content)
	m.fragments[name] = f
	return f, err
}

func containsAny(all, some []int) bool {
	return slices.ContainsFunc(some, func(n int) bool { return slices.Contains(all, n) })
}

// checkErasedInLine reads every chunk and base of a line in place, and restores a time before its last erasure. Both must lack what the target
// has been told of, and have the other messages.
func (m *targetModel) checkErasedInLine(b *tenant) error {
	erased := b.uploaded.erased
	if len(erased) == 0 {
		return nil
	}
	n := m.atHome(b)
	// A copy's read in place also obeys the later erasures of its original.
	if found := n.searchBackup(b.line); containsAny(found, erased) || b.parent == nil && !containsAll(found, b.uploaded.orders) {
		return fmt.Errorf("%w: line %s shows %v; it has erased %v, and has %v in its queue", errContent, b.line, found, erased, b.uploaded.orders)
	}
	if b.earlierAt.IsZero() {
		return nil
	}
	want := b.earlier
	for _, number := range erased {
		want.orders, want.events = without(want.orders, number), without(want.events, number)
	}
	return m.checkRestore(b, b.earlierAt, want)
}
