package wal

import (
	"errors"

	"github.com/millrace-mq/millrace/segment"
)

// repairOld writes an old-generation file again, with the records of its damaged blocks from other members. That fails if they have removed
// one of those records, or store it with other queues.
func repairOld(c *candidate, decoder *segment.OldDecoder, source PieceSource) ([]byte, error) {
	c.checkTables(decoder)
	if c.fault != nil || len(c.old.damages) > 0 {
		return nil, errors.New("the file no longer says which records it had")
	}
	data, footer, changed := c.readableBytes(), &c.old.footer, c.old.footerFault != nil
	header, err := segment.ParseOldHeader(data)
	if err != nil {
		return nil, err
	}
	w, err := segment.NewOldWriter(header)
	if err != nil {
		return nil, err
	}
	c.eachOldRecord(data, decoder, func(at segment.OldRecord, record segment.Record, damage error) {
		if err == nil && damage != nil {
			changed = true
			record, err = source.firstRecord(at.LSN)
		}
		if err == nil {
			err = w.Add(record, at.Time)
		}
	})
	if err != nil || !changed {
		return nil, err
	}
	w.Finish(footer.MinTime, footer.MaxTime)
	repaired, _ := w.Take()
	return repaired, checkSameBlocks(repaired, footer)
}

func (source PieceSource) firstRecord(lsn segment.LSN) (segment.Record, error) {
	for record := range source.records(lsn) {
		return record, nil
	}
	return nil, errNoSoundCopy(lsn)
}

// checkSameBlocks checks that the blocks of a file have the contents that another footer states.
func checkSameBlocks(file []byte, want *segment.OldFooter) error {
	got, err := segment.ParseOldFooter(file, want.Epoch)
	if err != nil {
		return err
	}
	for i := range want.Blocks() {
		if b := want.Block(i); i >= got.Blocks() || got.Block(i).Raw != b.Raw || got.Block(i).CRC != b.CRC {
			return errNoSoundCopy(b.First)
		}
	}
	return nil
}
