package transfer

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// noteGap warns, once, if the selection begins before the history. The history may move on between two passes.
func (s *logSource) noteGap() {
	var gap *api.HistoryGap
	selected := s.selected
	if s.held {
		gap = s.reader.HeldGap(s.found.streams)
	}
	if s.held && len(s.found.streams) < len(s.found.queues) { // past contents need the complete history, but a stream needs only its messages
		selected.Queues = nil
	}
	if !s.held || s.job.At != "" { // the log has all that queues hold now
		past := s.reader.Gap(s.filter, &selected)
		if past != nil && s.held {
			past.ColdLeftOut = false // of other streams
		}
		gap = gap.Later(past)
	}
	if s.gap == nil {
		s.job.WarnGap(gap)
	}
	s.gap = s.gap.Later(gap)
}

// failForGap returns the error of a command whose result lacks what its source's history lacks, or nil. The source has warned of it.
func failForGap(c *cobra.Command, s source) error {
	gap := gapOf(s)
	if gap == nil {
		return nil
	}
	if !gap.ColdLeftOut {
		display.Warn(c, "to select only what the history has, use --from %d", gap.From)
	}
	return command.ErrFaults
}

// undecodedOf counts the bodies that a source's filter could not decode in its last pass.
func undecodedOf(s source) api.Undecoded {
	switch s := s.(type) {
	case *logSource:
		return s.filter.Undecoded()
	case *archiveSource:
		return s.filter.Undecoded()
	case *remoteSource:
		return s.undecoded
	case *spooledSource:
		return undecodedOf(s.source)
	}
	return api.Undecoded{}
}

// gapOf returns the gap of a source that has been read. Only a log can have one.
func gapOf(s source) *api.HistoryGap {
	switch s := s.(type) {
	case *logSource:
		return s.gap
	case *remoteSource:
		return s.gap
	case *spooledSource:
		return gapOf(s.source)
	}
	return nil
}
