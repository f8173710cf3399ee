package wal

import (
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// old checks every block and record of an old-generation file.
func (v *verifier) old(c *candidate) {
	if c.header.Epoch>>32 <= v.epoch>>32 && v.epoch != 0 {
		v.fault(c.path, 0, 0, "epoch is not higher than the previous file's")
	}
	v.epoch = max(v.epoch, c.header.Epoch)
	footer := &c.old.footer
	if footer.MinTime < v.timeMs || footer.MaxTime < footer.MinTime {
		v.fault(c.path, footer.End, 0, "file is older than the one before it")
	}
	v.timeMs = max(v.timeMs, footer.MaxTime)
	lost := 0
	var queues []segment.QueueID
	sets := map[uint64]bool{}
	c.eachOldRecord(c.mapping.Bytes(), v.decoder, func(at segment.OldRecord, r segment.Record, err error) {
		switch {
		case err != nil:
			lost++
		default:
			queues, err = checkRecord(r, sets, queues[:0])
			if c.header.Required&segment.FeatureErased == 0 {
				clear(sets) // no publish of such a file may refer to one
			}
		}
		if err != nil {
			v.fault(c.path, footer.Block(at.Block).Offset, at.LSN, err.Error())
		}
	})
	complete := c.header.Required&segment.FeatureComplete != 0
	if complete && len(c.old.damages) == 0 && segment.LSN(footer.Records()) != c.old.last+1-c.base {
		v.fault(c.path, footer.End, 0, "file lacks records, although its header says that it has all")
	}
	v.report.Records += footer.Records() - lost
	v.report.Segments = append(v.report.Segments, SegmentInfo{
		Path: c.path, Base: c.base, Last: c.old.last, Epoch: c.header.Epoch, Size: c.size, End: footer.End,
		MinTime: time.UnixMilli(footer.MinTime), MaxTime: time.UnixMilli(footer.MaxTime), Sealed: true,
		Old: true, Complete: complete, Records: footer.Records(), Bytes: footer.RawBytes, Lost: lost,
	})
}
