package index

// An entry can have a key: a number that its owner derives from the message, such as a hash of its group. Keys are only a cache of the
// log. A chunk remembers the rule by which its keys were made, and forgets them when it gets a key of another rule.

// Key returns the key that SetKey gave a live entry under a rule, or 0 if it has none.
func (q *Queue) Key(p Position, rule uint64) uint64 {
	c, slot := q.locate(p)
	if c == nil || c.page.keys() == nil || c.page.optional.keyRule != rule {
		return 0
	}
	return c.page.optional.keys[slot]
}

// SetKey stores the key of an entry.
func (q *Queue) SetKey(p Position, rule, key uint64) {
	c, slot := q.locate(p)
	if c == nil {
		return
	}
	optional := c.page.makeOptional()
	if optional.keys == nil || optional.keyRule != rule {
		optional.keys, optional.keyRule = make([]uint64, len(c.page.entries)), rule
		c.changed(0)
	}
	optional.keys[slot], q.dirty = key, true
	c.changed(slot)
}
