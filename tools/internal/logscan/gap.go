package logscan

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/selection"
)

// Gap says where the history begins if a filter's range begins earlier, and otherwise returns nil. A nil filter stands for the whole
// log. The reader stays where it is.
func (r *Reader) Gap(filter *selection.Filter, selected *selection.Selection) *api.HistoryGap {
	from := r.CompleteFrom()
	return gapBefore(filter, from, r.File(from).MinTime)
}

// AuditGap is Gap for the audit trail.
func (r *Reader) AuditGap(filter *selection.Filter) *api.HistoryGap {
	return r.Gap(filter, new(selection.Selection))
}

// gapBefore is Gap for a history that is complete from a record on. The log cannot find a time whose records are gone, so times are
// compared as times.
func gapBefore(filter *selection.Filter, from segment.LSN, since time.Time) *api.HistoryGap {
	since = since.Truncate(time.Millisecond).Add(time.Millisecond) // earlier records of the same millisecond may be gone
	find := func(start time.Time) segment.LSN {
		if start.Before(since) {
			return 1
		}
		return from
	}
	if from <= 1 || filter != nil && filter.Start(find) >= from {
		return nil
	}
	return api.NewHistoryGap(from, since)
}

// WarnGap prints a gap on stderr, unless it is nil.
func WarnGap(c *cobra.Command, gap *api.HistoryGap) {
	if gap != nil {
		display.Warn(c, "%s", gap)
	}
}
