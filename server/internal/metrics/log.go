package metrics

import (
	"math"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/monitor"
	"github.com/millrace-mq/millrace/wal"
)

// powers makes a histogram of a distribution. So many of its values, and so many of its sum's, are one of the metric's unit.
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
		heading{"", "millrace_log_append_duration_seconds", "Time that a batch of records took to be written to the log, waiting for others included.", histogram},
		powers(func(l *monitor.Log) *wal.Distribution { return &l.AppendTime }, 1e6, 1e9),
	},
	{heading{"", "millrace_log_append_records", "Records in a batch.", histogram}, powers(func(l *monitor.Log) *wal.Distribution { return &l.AppendRecords }, 1, 1)},
	{
		heading{"", "millrace_log_fdatasync_duration_seconds", "Time that an fdatasync of the log took. Confirms wait for one, or for two.", histogram},
		powers(func(l *monitor.Log) *wal.Distribution { return &l.SyncTime }, 1e6, 1e9),
	},
	{heading{"", "millrace_log_fdatasync_records", "Records that became durable together.", histogram}, powers(func(l *monitor.Log) *wal.Distribution { return &l.SyncRecords }, 1, 1)},
	{heading{"", "millrace_log_appended_bytes_total", "Bytes appended to the log.", counter}, number(func(s *scrape) float64 { return float64(s.log.Appended) })},
	{heading{"", "millrace_log_direct_bytes_total", "Bytes written to the log past the page cache.", counter}, number(func(s *scrape) float64 { return float64(s.log.Direct) })},
	{heading{"", "millrace_log_last_record", "Number of the last record.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Last) })},
	{heading{"", "millrace_log_unsynced_records", "Records that no fdatasync has covered yet.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Unsynced.Records) })},
	{heading{"", "millrace_log_unsynced_age_seconds", "Age of the oldest of them, 0 if there is none.", gauge}, number(func(s *scrape) float64 { return s.log.Unsynced.Age.Seconds() })},
	{heading{"", "millrace_log_files", "Files of the log.", gauge}, files(func(f monitor.Files) float64 { return float64(f.Number) })},
	{heading{"", "millrace_log_file_bytes", "Size of these files.", gauge}, files(func(f monitor.Files) float64 { return float64(f.Bytes) })},
	{heading{"", "millrace_log_needed_bytes", "What messages in queues take of the log, as the last compaction has estimated.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Needed) })},
	{heading{"", "millrace_log_damaged_records", "Records that were found damaged when the broker started.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Damaged) })},

	{heading{"", "millrace_unroutable_kept_total", "Messages that reached no queue and were written to the log, for a rescue.", counter}, number(func(s *scrape) float64 { return float64(s.history.Kept) })},
	{heading{"", "millrace_unroutable_omitted_total", "Messages that reached no queue and were beyond their share of the log.", counter}, number(func(s *scrape) float64 { return float64(s.history.Omitted) })},
	{heading{"", "millrace_restored_messages_total", "Older messages of the log that were given to a queue.", counter}, func(s *scrape) []*dto.Metric {
		h := &s.history
		return []*dto.Metric{series(float64(h.Undone), "cause", "undo"), series(float64(h.Backfilled), "cause", "backfill"), series(float64(h.Rescued), "cause", "rescue")}
	}},

	{heading{"", "millrace_compaction_runs_total", "Compactions.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Runs) })},
	{heading{"", "millrace_compaction_files_total", "Files that compaction has replaced.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Files) })},
	{heading{"", "millrace_compaction_read_bytes_total", "Bytes that compaction has read.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Read) })},
	{heading{"", "millrace_compaction_written_bytes_total", "Bytes that compaction has written.", counter}, number(func(s *scrape) float64 { return float64(s.log.Compacted.Written) })},
	{
		heading{"", "millrace_log_write_amplification", "Bytes written to the log, by compaction too, for each byte appended since the start.", gauge},
		number(func(s *scrape) float64 { return s.log.Compacted.Amplification }),
	},

	{heading{"", "millrace_checkpoint_lag_records", "Records that a restart would replay, because no checkpoint has them.", gauge}, number(func(s *scrape) float64 { return float64(s.log.Unsaved.Records) })},
	{heading{"", "millrace_checkpoint_lag_seconds", "Age of the oldest of them, 0 if there is none.", gauge}, number(func(s *scrape) float64 { return s.log.Unsaved.Age.Seconds() })},
}
