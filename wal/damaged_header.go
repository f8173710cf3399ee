package wal

import (
	"fmt"
	"os"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// refuseDamaged makes Open fail at an unreadable file, and at a damaged header that does not follow from the rest. It is not certain
// then which log the file belongs to, so a person decides, with Config.Repair.
//
// The header follows from the rest if a sound batch or footer begins with the record number in the file's name, and its epoch lies
// between those of the neighbours. Start rewrites such a header.
func (l *Log) refuseDamaged(end *logEnd) error {
	if l.cfg.Repair {
		return nil
	}
	for _, c := range end.unreadable {
		return fmt.Errorf("%s is unreadable: %w; restore it from a copy, or start once with --repair to continue without its records",
			c.path, c.fault)
	}
	for i, c := range end.kept {
		fits := (i == 0 || end.kept[i-1].header.Epoch < c.header.Epoch) &&
			(i+1 == len(end.kept) || c.header.Epoch < end.kept[i+1].header.Epoch)
		if c.fault != nil && !fits {
			return fmt.Errorf("%s: header is damaged, and its records belong to a different log or epoch: %w: "+
				"see 'millrace log verify', then start once with --repair to rewrite the header", c.path, c.fault)
		}
	}
	return nil
}

// rewriteHeader writes a new header to a file whose header is damaged or has to change. It changes only the first page, which holds
// no record.
func (l *Log) rewriteHeader(c *candidate) error {
	file, err := os.OpenFile(c.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	header := segment.AppendHeader(nil, segment.Header{
		Shard: l.cfg.Shard, Required: segment.RequiredInSegments | layoutFeatures | c.header.Required&(segment.FeatureContinues|segment.FeatureReplicated),
		Epoch: c.header.Epoch, Base: c.base,
		Created: time.Now().UnixMilli(), FileSize: c.size,
	})
	if c.old != nil {
		required := segment.RequiredInOldFiles | c.header.Required&(segment.FeatureContinues|segment.FeatureMessagesOnly|segment.FeatureSelective|segment.FeatureComplete)
		if c.old.footer.Digest != 0 { // only the selective layout has one
			required |= layoutFeatures
		}
		header = segment.AppendOldHeader(nil, segment.OldHeader{
			Shard: l.cfg.Shard, Required: required,
			Epoch: c.header.Epoch, First: c.base, Last: c.old.last, Created: time.Now().UnixMilli(),
		})
	}
	if err := l.disk.writeFull(file, header, 0); err != nil {
		return fmt.Errorf("%s: rewrite header: %w", c.path, err)
	}
	if err := l.disk.sync(file); err != nil {
		return fmt.Errorf("%s: rewrite header: %w", c.path, err)
	}
	if c.fault != nil {
		l.logger.Warn("damaged header rewritten", "file", c.path)
	}
	return nil
}
