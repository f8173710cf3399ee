package wal

import (
	"path/filepath"

	"github.com/millrace-mq/millrace/segment"
)

// Contents identifies the records of a sealed file among the members of a cluster.
type Contents struct {
	Name string // without a directory
	// Fingerprint identifies the records of a sealed file. Files of two members of a cluster that have the same name and fingerprint can
	// replace each other. It is "" if the file is not sealed or cannot be read.
	//
	// A segment belongs to one term, so its term and its range determine its records. Members compact independently, so compacted files match
	// only if they have kept exactly the same: a message in one member's file may have lost its acknowledgement in the other's later files.
	Fingerprint string
	// Digest is a sum over the records of a compacted file, and does not depend on how files were grouped. 0 means unknown.
	Digest uint64
}

// Contents describes a file. It sets only the name if the file is not sealed or cannot be read.
func (h *Heads) Contents(path string) Contents {
	c := Contents{Name: filepath.Base(path)}
	if head := h.load(path); head != nil {
		c.Fingerprint, c.Digest = string(head.Fingerprint[:]), head.Digest
	}
	return c
}

// digest returns Contents.Digest of an old-generation file. It adds the length of the range, so that an empty file has one too. A file
// with topology gets none, because a snapshot must stay at the beginning of a file.
func (c *candidate) digest() uint64 {
	footer := &c.old.footer
	if c.header.Required&segment.FeatureMessagesOnly == 0 || footer.Digest == 0 && footer.Records() > 0 {
		return 0
	}
	return footer.Digest + uint64(footer.Last+1-footer.First)
}

// Substitute returns the files of a log with the same records as want, taking as many as it can from have. Both are sorted by name.
//
// Members group their files differently when they compact. A run of files replaces another only if both cover the same range and have kept
// exactly the same records. It is not enough to have all live messages: the rest of the log may lack the settlement of a dead one.
func Substitute(want, have []Contents) (files []Contents) {
	for len(want) > 0 {
		first := parseName(want[0].Name).base
		for len(have) > 0 && parseName(have[0].Name).base < first {
			have = have[1:]
		}
		if wanted, had := equalRuns(want, have, first); wanted > 0 {
			files, want = append(files, have[:had]...), want[wanted:]
		} else {
			files, want = append(files, want[0]), want[1:]
		}
	}
	return files
}

// equalRuns follows two lists from record first to their next common boundary. If they have the same records up to there, it returns the
// number of files in each, and otherwise zeros.
func equalRuns(a, b []Contents, first segment.LSN) (inA, inB int) {
	x, y := digestRun{files: a, next: first}, digestRun{files: b, next: first}
	for x.taken == 0 || x.next != y.next {
		behind := &x
		if y.next < x.next {
			behind = &y
		}
		if !behind.extend() {
			return 0, 0
		}
	}
	if x.sum != y.sum {
		return 0, 0
	}
	return x.taken, y.taken
}

// digestRun sums the digests of adjacent files.
type digestRun struct {
	files []Contents
	taken int
	next  segment.LSN
	sum   uint64
}

// extend takes the next file, and reports whether that continues the run and has a digest.
func (r *digestRun) extend() bool {
	if r.taken == len(r.files) {
		return false
	}
	f := r.files[r.taken]
	n := parseName(f.Name)
	if n.kind != oldKind || n.base != r.next || f.Digest == 0 {
		return false
	}
	r.taken, r.next, r.sum = r.taken+1, n.last+1, r.sum+f.Digest
	return true
}
