package wal

import (
	"cmp"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/segment"
)

// ReadSealed calls visit with each record of a sealed file, in order, and with the time of its batch in ms. It bypasses the page cache, and
// does not delay the file's removal. It stops at the first damage or error of visit. A record is valid only during the call.
func ReadSealed(file SegmentInfo, visit func(r segment.Record, ms int64) error) error {
	return inspect(file.Path, func(c *candidate, decoder *segment.OldDecoder) error {
		if last, sealed := c.lastLSN(); !sealed || last != file.Last || c.header.Epoch != file.Epoch {
			return fmt.Errorf("%s is not sealed, or was replaced", file.Path)
		}
		image, err := openImage(c.path, c.size)
		if err != nil {
			return err
		}
		defer image.close()
		pass := sealedPass{file: c, image: image, visit: visit}
		if c.old != nil {
			return pass.blocks(decoder)
		}
		return pass.batches()
	})
}

// sealedPass is the state of [ReadSealed].
type sealedPass struct {
	file  *candidate
	image *diskImage
	freed int64 // the image takes no memory before this offset
	visit func(segment.Record, int64) error
}

// need loads a range of the file, and frees most of what precedes it.
func (p *sealedPass) need(from, to int64) error {
	const step = 1 << 20
	if unused := roundDown(min(from, p.image.loaded), step); unused > p.freed {
		_ = unix.Madvise(p.image.data[p.freed:unused], unix.MADV_DONTNEED) // otherwise close frees it
		p.freed = unused
	}
	return p.image.load(from, int(roundUp(to, step)-from))
}

func (p *sealedPass) batches() error {
	epoch := p.file.header.Epoch
	for at, next := int64(segment.HeaderSize), p.file.base; next <= p.file.footer.Last; {
		if err := p.need(at, at+segment.BatchHeaderSize); err != nil {
			return err
		}
		if h, ok := segment.PeekBatch(p.image.data, int(at), epoch); ok {
			if err := p.need(at, at+int64(h.Length)); err != nil {
				return err
			}
		}
		batch, err := parseWhole(p.image.data, int(at), epoch)
		if err != nil {
			return err
		}
		if batch.First != next {
			return &segment.CorruptError{Offset: at, LSN: next, Reason: "batch out of sequence"}
		}
		for _, record := range batch.Records() {
			if err := p.visit(record, batch.Time); err != nil {
				return err
			}
		}
		at, next = at+int64(batch.Length), batch.Last()+1
	}
	return nil
}

func (p *sealedPass) blocks(decoder *segment.OldDecoder) error {
	footer := &p.file.old.footer
	if err := cmp.Or(p.file.old.footerFault, footer.Check()); err != nil {
		return err
	}
	if len(p.file.old.damages) > 0 {
		return segment.ErrCorrupt
	}
	var window openWindow
	load := func(b segment.OldBlock) ([]byte, error) {
		if err := p.need(footer.Block(window.first).Offset, b.Offset+int64(b.Compressed)); err != nil {
			return nil, err
		}
		return decoder.Block(p.image.data, b)
	}
	for at := range footer.All() {
		record, err := window.record(footer, at, load)
		if err == nil {
			err = p.visit(record, at.Time)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
