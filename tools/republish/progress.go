package republish

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/wholefile"
)

// Progress is what a progress file says: up to where a replay has come.
type Progress struct {
	Source    string      `json:"source"`    // where messages come from
	Selection string      `json:"selection"` // which of them
	Target    string      `json:"target"`    // where they go; no password
	LSN       segment.LSN `json:"lsn"`       // all up to this record are confirmed; 0: none
	Messages  uint64      `json:"messages"`  // that were confirmed, in all runs
	Updated   time.Time   `json:"updated"`
	// Following is how many messages of the record LSN are not confirmed yet, if that is a bundle.
	Following int `json:"following,omitempty"`
	// Begun is when the first run began. Ages and times of today in the selection count from then in all runs.
	Begun time.Time `json:"begun,omitzero"`
	// The first run fixes what all runs select from a log: the messages of VHost up to the record End, and with --held those that the
	// queues held at the record HeldAt. End is 0 until a run has selected something.
	VHost  string      `json:"vhost,omitempty"`
	End    segment.LSN `json:"end,omitempty"`
	HeldAt segment.LSN `json:"held_at,omitempty"`
	// Newest is the latest time of a message up to End.
	Newest time.Time `json:"newest,omitzero"`
	// Scheduled is nil if messages are sent in log order. Otherwise those with a Ready time are sent later, in the order of their places.
	// LSN then says nothing about them, and this is the last that is confirmed.
	Scheduled *Place `json:"scheduled,omitempty"`
	// Ahead has the confirmed publishes of messages that the fields above do not cover, because an earlier publish was refused.
	Ahead []Arrival `json:"ahead,omitempty"`
}

// Arrival is one publish of a message.
type Arrival struct {
	LSN       segment.LSN `json:"lsn"`
	Following int         `json:"following,omitempty"`
	Queue     string      `json:"queue,omitempty"` // empty unless the message is published once for each of its queues
}

// Place orders scheduled messages: by [archive.Message.Ready], and then by record.
type Place struct {
	Ready time.Time   `json:"ready,omitzero"`
	LSN   segment.LSN `json:"lsn,omitzero"`
}

// CheckHistory fails for a message that has got its record number after the first run, as happens after a restore or a recovery. The
// numbers in the file then mean other messages.
func (p *Progress) CheckHistory(m *archive.Message) error {
	if p.Newest.IsZero() || m.LSN > p.End || !m.Time.After(p.Newest) {
		return nil
	}
	return fmt.Errorf("record %d is newer than the replay in the progress file, so the log has been restored or replaced since; "+
		"remove the file, and select the remaining messages by time", m.LSN)
}

// Excludes reports whether a message is outside the selection of the first run.
func (p *Progress) Excludes(m *archive.Message) bool {
	return p.End != 0 && (m.LSN > p.End || m.VHost != p.VHost)
}

// Covers reports whether an earlier run has dealt with a message.
func (p *Progress) Covers(m *archive.Message) bool {
	if last := p.Scheduled; last != nil && !m.Ready.IsZero() {
		return m.Ready.Before(last.Ready) || m.Ready.Equal(last.Ready) && m.LSN <= last.LSN
	}
	return m.LSN != 0 && (m.LSN < p.LSN || m.LSN == p.LSN && m.Following >= p.Following)
}

// LoadProgress reads a progress file; one that is not there says that nothing has been done. It must be of the same
// replay: what the others say besides the number must be equal.
func LoadProgress(path string, replay Progress) (Progress, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(data) == 0 { // mktemp makes an empty one
		return replay, nil
	}
	if err != nil {
		return replay, fmt.Errorf("progress: %w", err)
	}
	var p Progress
	if err := json.Unmarshal(data, &p); err != nil {
		return replay, fmt.Errorf("progress file %s: %w", path, err)
	}
	for _, same := range []struct{ what, was, is string }{
		{"source", p.Source, replay.Source}, {"selection", p.Selection, replay.Selection}, {"target", p.Target, replay.Target},
	} {
		if same.was != same.is {
			return replay, fmt.Errorf("progress file %s belongs to another replay: %s was %q and is now %q; use another file, or remove it",
				path, same.what, same.was, same.is)
		}
	}
	if p.Begun.IsZero() { // an older millrace has written the file
		p.Begun = replay.Begun
	}
	return p, nil
}

// Save writes the file: what was there before is replaced as a whole, so that the file is true whenever the machine stops.
func (p *Progress) Save(path string) error {
	data, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return fmt.Errorf("progress: %w", err)
	}
	if err := wholefile.Write(path, func(out io.Writer) error {
		_, err := out.Write(append(data, '\n'))
		return err
	}); err != nil {
		return fmt.Errorf("progress: %w", err)
	}
	return nil
}
