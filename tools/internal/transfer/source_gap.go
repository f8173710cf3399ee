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
	switch {
	case !s.held:
		gap = s.reader.Gap(s.filter, &s.selected)
	case s.job.At == "": // the log has all that queues hold now
		gap = s.reader.HeldGap(s.found.streams)
	default:
		gap = s.reader.HeldGap(s.found.streams).Later(s.pastGap())
	}
	if s.gap == nil {
		s.job.WarnGap(gap)
	}
	s.gap = s.gap.Later(gap)
}

// pastGap is the gap of the queues' contents at an earlier time. Those are asked for whole, with or without a start.
func (s *logSource) pastGap() (gap *api.HistoryGap) {
	if len(s.found.streams) < len(s.found.queues) {
		gap = s.reader.PastGap(s.filter, s.selected.VHosts, s.selected.Queues)
	} else { // a stream needs only its messages
		gap = s.reader.Gap(s.filter, &s.selected)
	}
	if gap != nil {
		gap.NoStart, gap.ColdLeftOut = false, false // the cold parts are those of other streams
	}
	return gap
}

// sinceResumed returns the gap of a replay that goes on after an earlier run. Its start is the place where that run has stopped.
func (s *logSource) sinceResumed(gap *api.HistoryGap) *api.HistoryGap {
	if gap == nil || s.resumed == 0 || gap.From <= uint64(s.resumed)+1 {
		return gap
	}
	missed := *gap
	missed.NoStart = false
	return &missed
}

// failForGap returns the error of a command whose result lacks what its source's history lacks, or nil. The source has warned of it.
func failForGap(c *cobra.Command, s source) error {
	gap := gapOf(s)
	if !gap.Incomplete() {
		return nil
	}
	if !gap.ColdLeftOut {
		display.Warn(c, "the history lacks a part of the selection; to select only what the history has, use --from %d", gap.From)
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
		return s.sinceResumed(s.gap)
	case *remoteSource:
		return s.flags.sinceResumed(s.gap)
	case *spooledSource:
		return gapOf(s.source)
	}
	return nil
}
