package wal

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"

	"github.com/millrace-mq/millrace/segment"
)

// inspect opens one file of a log by itself, and calls fn with it. An unreadable page is an error.
func inspect(path string, fn func(*candidate, *segment.OldDecoder) error) error {
	n := parseName(filepath.Base(path))
	if n.kind != segmentKind && n.kind != oldKind {
		return fmt.Errorf("%s is not a file of a log", path)
	}
	decoder, err := segment.NewOldDecoder()
	if err != nil {
		return err
	}
	defer decoder.Close()
	c, err := openFile(path, n, anyShard, decoder)
	if c != nil {
		defer releaseAll([]*candidate{c})
	}
	if err != nil {
		return err
	}
	if c.unused {
		return Fault{Path: path, Reason: "neither header nor contents are readable"}
	}
	return guarded(mappingsOf([]*candidate{c}), func() error { return fn(c, decoder) })
}

// FileOf returns the path of the last file in dir that begins at or before a record, or "" if it finds none.
func FileOf(dir string, lsn segment.LSN) (path string) {
	files, _, _ := logFiles(dir)
	for _, f := range files {
		if f.name.base <= lsn {
			path = f.path
		}
	}
	return path
}

// fingerprintSize is the number of a hash's bytes in a fingerprint.
const fingerprintSize = 12

func (c *candidate) fingerprint() string {
	hash := sha256.New()
	fmt.Fprintln(hash, c.header.Shard, c.header.Required&(segment.FeatureContinues|segment.FeatureMessagesOnly|segment.FeatureComplete))
	switch {
	case c.fault != nil:
		return ""
	case c.footer != nil:
		first, err := segment.ParseBatch(c.mapping.Bytes(), segment.HeaderSize, c.header.Epoch)
		if err != nil {
			return ""
		}
		fmt.Fprintln(hash, first.Term, first.Index, c.footer.Last, c.footer.End, c.footer.MinTime, c.footer.MaxTime)
	case c.old != nil && c.old.footerFault == nil:
		footer := &c.old.footer
		fmt.Fprintln(hash, footer.MinTime, footer.MaxTime)
		for i := range footer.Blocks() {
			b := footer.Block(i)
			fmt.Fprintln(hash, b.First, b.Count, b.Raw, b.CRC)
		}
	default:
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil)[:fingerprintSize])
}

// stamps are the values of a file that differ between members, and that must not decrease within a log.
type stamps struct {
	epoch                   uint64
	compacted               bool        // the file has no watermarks
	firstSynced, lastSynced segment.LSN // of its batches
	sealedSynced            segment.LSN // of its footer
}

// stamps returns the file's stamps. A footer does not have the watermark of the last batch, so that is an upper bound.
func (f *fileHead) stamps() stamps {
	if f.Key.OldLast != 0 {
		return stamps{epoch: f.Epoch, compacted: true}
	}
	return stamps{epoch: f.Epoch, firstSynced: f.Batch.Synced, lastSynced: f.Last - 1, sealedSynced: f.Last}
}

// VerifyFile is [Verify] for one file. Damage is returned as a [Fault].
func VerifyFile(path string) error {
	_, err := verifyAlone(path)
	return err
}

// verifyAlone is VerifyFile, and also returns the file's stamps.
func verifyAlone(path string) (s stamps, err error) {
	err = inspect(path, func(c *candidate, decoder *segment.OldDecoder) error {
		v := verifier{survey: survey{decoder: decoder}}
		c.checkTables(decoder)
		switch data := c.mapping.Bytes(); {
		case c.fault != nil:
			v.fault(path, 0, 0, c.fault.Error())
		case c.old != nil && c.old.footerFault != nil:
			v.fault(path, 0, 0, c.old.footerFault.Error())
		case c.old != nil:
			v.old(c)
		default:
			if c.footer != nil {
				s.sealedSynced = c.footer.Synced
			} else {
				c.scan = segment.ScanFile(data, segment.ScanConfig{Epoch: c.header.Epoch, First: c.base})
				for _, d := range c.scan.Damages {
					v.fault(path, d.Offset, d.From, d.Reason)
				}
			}
			v.segment(c)
			first, _ := segment.PeekBatch(data, segment.HeaderSize, c.header.Epoch)
			s.firstSynced, s.lastSynced = first.Synced, v.synced
		}
		if s.epoch, s.compacted = c.header.Epoch, c.old != nil; len(v.faults) > 0 {
			return v.faults[0]
		}
		return nil
	})
	return s, err
}
