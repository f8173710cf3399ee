package wal

import (
	"errors"

	"github.com/millrace-mq/millrace/segment"
)

var (
	// ErrStopped marks the refusal of a log whose write or fdatasync failed, which is never retried.
	ErrStopped = errors.New("log stopped")
	// ErrFull marks an append that found no room for a new segment: the disk is full, or the process has no
	// descriptor or memory left to open a file with. Nothing was written; the log goes on once there is room.
	// Vital batches have room for longer.
	ErrFull = errors.New("no space for a new segment")
	// ErrClosed marks the use of a log that was closed or not yet started.
	ErrClosed = errors.New("log is not open for appending")
	// ErrUnreadable marks bytes of a file that could not be read: the file was cut short, or its disk failed. They may be
	// undamaged, and readable later.
	ErrUnreadable = errors.New("file cannot be read: it was truncated, or its disk failed")
	// ErrGone marks a record that Retire or Compact has removed.
	ErrGone = segment.ErrGone
	// ErrSnapshotInside marks a refused compaction: the newest topology snapshot lies inside its range, but must begin a file.
	ErrSnapshotInside = errors.New("the newest topology snapshot is inside the range of files")
	// ErrKept marks a refused compaction: the cluster still needs the batches. See [Log.KeptFrom].
	ErrKept = errors.New("the cluster still needs these batches")
	// ErrNotWritten marks a record number beyond the last.
	ErrNotWritten = errors.New("record is not written yet")
)
