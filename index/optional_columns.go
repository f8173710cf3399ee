package index

import "github.com/millrace-mq/millrace/segment"

// optionalColumns is the part of a page that most queues do not need. A nil column and a zero value both mean none.
type optionalColumns struct {
	// These are stored and paged out with the entries.
	deadlines []int64 // written once or replaced as a whole
	waits     []segment.Wait
	keys      []uint64
	keyRule   uint64
	bundles   []uint16 // see bundles.go

	// These are paged out with the bitmaps.
	returns []uint32
	held    *heldSlots // not stored
}

// makeOptional returns the page's optional columns, and makes them if there are none.
func (p *page) makeOptional() *optionalColumns {
	if p.optional == nil {
		p.optional = new(optionalColumns)
	}
	return p.optional
}

func (p *page) deadlines() []int64 {
	if p.optional == nil {
		return nil
	}
	return p.optional.deadlines
}

func (p *page) returns() []uint32 {
	if p.optional == nil {
		return nil
	}
	return p.optional.returns
}

func (p *page) waits() []segment.Wait {
	if p.optional == nil {
		return nil
	}
	return p.optional.waits
}

func (p *page) wait(slot int) segment.Wait {
	if waits := p.waits(); waits != nil {
		return waits[slot]
	}
	return 0
}

func (p *page) keys() []uint64 {
	if p.optional == nil {
		return nil
	}
	return p.optional.keys
}

// held may be called on a nil page.
func (p *page) held() *heldSlots {
	if p == nil || p.optional == nil {
		return nil
	}
	return p.optional.held
}

// read fills in the values of a slot.
func (r *optionalColumns) read(e *Entry, slot int) {
	if r.deadlines != nil {
		e.Deadline = r.deadlines[slot]
	}
	if r.returns != nil {
		e.Returns = r.returns[slot]
	}
	if r.waits != nil {
		e.Wait = r.waits[slot]
	}
}

// grown returns a copy with room for more slots.
func (r *optionalColumns) grown(slots int) *optionalColumns {
	return &optionalColumns{
		deadlines: grownColumn(r.deadlines, slots), waits: grownColumn(r.waits, slots), keys: grownColumn(r.keys, slots), keyRule: r.keyRule,
		returns: grownColumn(r.returns, slots), held: r.held, bundles: grownColumn(r.bundles, slots),
	}
}

func grownColumn[T any](column []T, slots int) []T {
	if column == nil {
		return nil
	}
	bigger := make([]T, slots)
	copy(bigger, column)
	return bigger
}
