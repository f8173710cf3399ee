package admin

import (
	"cmp"
	"context"
	"maps"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// replaySchedule finds the due times that replayed messages keep.
type replaySchedule struct {
	queue    segment.QueueID // whose contents as of record asOf are replayed; 0 for a search
	asOf     segment.LSN
	released *roaring64.Bitmap // in that queue; nil until the first scheduled message
}

// dueTimes returns the due times of the messages that must still wait. Calls must follow the order of the log.
func (s *replaySchedule) dueTimes(ctx context.Context, b *broker.Broker, lsns []segment.LSN) (map[segment.LSN]int64, error) {
	times, now, view := make(map[segment.LSN]int64), b.Now(), b.NewView()
	for _, lsn := range lsns {
		_ = view.Read(lsn, func(r segment.Record) error { // the replay reports unreadable records
			p, err := r.Publish()
			if err == nil && p.Due() > now {
				times[lsn] = p.Due()
			}
			return err
		})
	}
	view.Release()
	if len(times) == 0 || s.queue == 0 {
		return times, nil
	}
	if s.released == nil {
		if err := s.findReleases(ctx, b, lsns[0]); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(times, func(lsn segment.LSN, _ int64) bool { return s.released.Contains(uint64(lsn)) })
	return times, nil
}

// findReleases reads the queue's waits. A release is logged as a wait that is already over, and a retry implies one.
func (s *replaySchedule) findReleases(ctx context.Context, b *broker.Broker, from segment.LSN) (err error) {
	s.released = roaring64.New()
	note := func(r segment.Record) error {
		if r.Kind() != segment.KindSettle {
			return nil
		}
		settle, err := r.Settle()
		if err != nil || settle.Reason != segment.SettleWait || settle.Queue != s.queue {
			return err
		}
		for at := range settle.Ranges() {
			if settle.Wait.Kind() == segment.WaitScheduled && settle.Wait.Until() > r.Time() {
				s.released.RemoveRange(uint64(at.From), uint64(at.To)+1)
			} else {
				s.released.AddRange(uint64(at.From), uint64(at.To)+1)
			}
		}
		return nil
	}
	cursor := b.Log().Cursor(from)
	defer cursor.Close()
	for err == nil && cursor.Next() && cursor.LSN() <= s.asOf {
		err = cmp.Or(cursor.Use(note), ctx.Err())
	}
	return cmp.Or(err, cursor.Err())
}
