package metrics

import (
	"math"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/wal"
)

// powers makes a histogram of a distribution. Dividing its values by values, and its sum by sums, gives the metric's unit.
func powers(of func(*monitor.Log) *wal.Distribution, values, sums float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) []*dto.Metric {
		d := of(&s.log)
		return []*dto.Metric{buckets(d.Counts[:], func(i int) float64 { return math.Ldexp(1, i) / values }, float64(d.Sum)/sums)}
	}
}

func files(read func(monitor.Files) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for _, state := range []monitor.FileState{monitor.Active, monitor.Full, monitor.Sealed, monitor.CompactedFile, monitor.Spare} {
			all = append(all, series(read(s.log.Files[state]), "state", string(state)))
		}
		return all
	}
}

// logMetrics are Millrace's own.
var logMetrics = []metric{
	{
		heading{"", "millrace_log_append_duration_seconds", "Time to append a batch to the log, including lock waits.", histogram},
		powers(func(l *monitor.Log) *wal.Distribution { return &l.AppendTime }, 1e6, 1e9),
	},
	{heading{"", "millrace_log_append_records", "Records per batch.", histogram}, powers(func(l *monitor.Log) *wal.Distribution { return &l.AppendRecords }, 1, 1)},
	{
		heading{"", "millrace_log_fdatasync_duration_seconds", "Duration of an fdatasync of the log. A confirm waits for one or two.", histogram},
		powers(func(l *monitor.Log) *wal.Distribution { return &l.SyncTime }, 1e6, 1e9),
	},
	{heading{"", "millrace_log_fdatasync_records", "Records per fdatasync.", histogram}, powers(func(l *monitor.Log) *wal.Distribution { return &l.SyncRecords }, 1, 1)},
	{heading{"", "millrace_serial_seconds_total", "Time spent in the parts that one CPU at a time runs.", counter}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{
			series(s.log.LockHeld.Seconds(), "part", "append"), series(s.log.StateHeld.Seconds(), "part", "state"),
			series(s.log.Confirming.Seconds(), "part", "confirm"),
		}
	}},
	{heading{"", "millrace_serial_wait_seconds_total", "Time spent waiting for the append lock and the state locks.", counter}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(s.log.LockWaited.Seconds(), "part", "append"), series(s.log.StateWaited.Seconds(), "part", "state")}
	}},
	{heading{"", "millrace_log_appended_bytes_total", "Bytes appended to the log.", counter}, number(func(s *scrape) float64 { return float64(s.log.Appended) })},
	{heading{"", "millrace_log_direct_bytes_total", "Bytes written to the log with direct I/O.", counter}, number(func(s *scrape) float64 { return float64(s.log.Direct) })},
	{heading{"", "millrace_log_last_record", "Number of the last record.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Last) })},
	{heading{"", "millrace_log_unsynced_records", "Records not yet synced to disk.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Unsynced.Records) })},
	{heading{"", "millrace_log_unsynced_age_seconds", "Age of the oldest unsynced record; 0 if there is none.", gauge}, number(func(s *scrape) float64 { return s.log.Unsynced.Age.Seconds() })},
	{heading{"", "millrace_log_files", "Log files, by state.", gauge}, files(func(f monitor.Files) float64 { return float64(f.Number) })},
	{heading{"", "millrace_log_file_bytes", "Size of the log files, by state.", gauge}, files(func(f monitor.Files) float64 { return float64(f.Bytes) })},
	{heading{"", "millrace_log_needed_bytes", "Log space used by queued messages, as estimated by the last compaction.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Needed) })},
	{heading{"", "millrace_log_damaged_records", "Damaged records found so far.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Damaged) })},

	{heading{"", "millrace_history_seconds", "How far back the history reaches, by kind: messages, undo or audit.", gauge}, historySeconds},
	{heading{"", "millrace_history_short", "1 if there is no room to keep a history for its configured time, by kind: messages, undo, audit or queue.", gauge}, historyShort},
	{heading{"", "millrace_unroutable_kept_total", "Unroutable messages kept in the log for a rescue.", counter}, number(func(s *scrape) float64 { return float64(s.history.Kept) })},
	{heading{"", "millrace_unroutable_omitted_total", "Unroutable messages not kept because they exceeded their share of the log.", counter}, number(func(s *scrape) float64 { return float64(s.history.Omitted) })},
	{heading{"", "millrace_messages_deduplicated_total", "Messages dropped as duplicates.", counter}, number(func(s *scrape) float64 { return float64(s.history.Duplicates) })},
	{heading{"", "millrace_messages_removed_total", "Messages that have left their queues, by cause.", counter}, removed},
	{heading{"", "millrace_restored_messages_total", "Messages restored from the log to a queue.", counter}, func(s *scrape) []*dto.Metric {
		h := &s.history
		return []*dto.Metric{
			series(float64(h.Undone), "cause", "undo"), series(float64(h.Backfilled), "cause", "backfill"),
			series(float64(h.Rescued), "cause", "rescue"), series(float64(h.Sought), "cause", "seek"),
		}
	}},

	{heading{"", "millrace_compaction_runs_total", "Compactions.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Runs) })},
	{heading{"", "millrace_compaction_files_total", "Log files replaced by compaction.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Files) })},
	{heading{"", "millrace_compaction_read_bytes_total", "Bytes read by compaction.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Read) })},
	{heading{"", "millrace_compaction_written_bytes_total", "Bytes written by compaction.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Written) })},
	{
		heading{"", "millrace_log_write_amplification", "Bytes written, including compaction, per byte appended since startup.", gauge},
		number(func(s *scrape) float64 { return s.log.Compacted.Amplification }),
	},

	{heading{"", "millrace_checkpoint_lag_records", "Records since the last checkpoint. A restart replays them.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Unsaved.Records) })},
	{heading{"", "millrace_checkpoint_lag_seconds", "Age of the oldest record since the last checkpoint; 0 if there is none.", gauge}, number(func(s *scrape) float64 { return s.log.Unsaved.Age.Seconds() })},
}
