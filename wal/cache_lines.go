package wal

// linesAhead is how far ahead of a record the processor is asked to load. By itself it stops at the end of each page.
const linesAhead = 4 << 10

// requestAhead is called for each record that is read in order. It starts to load as many bytes further on in data, so that their
// checksum does not wait for memory.
func requestAhead(data []byte, at, size int) {
	if ahead := at + linesAhead; size < linesAhead && ahead+size < len(data) {
		requestLines(data[ahead : ahead+size])
	}
}

// slotsAhead is how many records ahead of a sifting cursor the processor is asked to load.
const slotsAhead = 8

// requestSlot starts to load the head of a kept record. Another core has written it, and in a compacted file not in this order.
func (k *chunk) requestSlot(i int) {
	const head = 128
	if i < len(k.slots) && k.slots[i].kept {
		s := &k.slots[i]
		requestLines(k.records[s.at : s.at+min(s.size, head)])
	}
}
