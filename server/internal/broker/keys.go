package broker

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// readKeys reads the groups or last-value keys that a queue lacks. It returns false when there is nothing to do. A permanently damaged
// message gets NoKey, so that it replaces nothing and its delivery reports the fault.
func (r *streamReader) readKeys(vh *VHost) bool {
	var request queue.KeyRequest
	vh.LockQueues()
	ok := vh.Queues.Agenda.TakeKeyRequest(&request)
	vh.UnlockQuiet()
	if !ok {
		return false
	}
	if len(request.Messages) > 0 && r.onDisk(request.Messages[0]) {
		waiting := request
		r.loader.Load(waiting.Messages, func() { r.answerKeys(vh, waiting) })
	} else {
		r.answerKeys(vh, request)
	}
	return true
}

// answerKeys reads the keys of the first messages of a request. The queue asks again for the others.
func (r *streamReader) answerKeys(vh *VHost, request queue.KeyRequest) {
	keys := make([]queue.Key, len(request.Messages))
	for i, lsn := range request.Messages {
		if !mayRead(r.view, i, lsn) {
			request.Messages = request.Messages[:i]
			break
		}
		keys[i] = queue.NoKey
		err := r.view.Read(lsn, func(record segment.Record) error {
			keys[i] = state.KeyOf(record, request.Header)
			return nil
		})
		if r.broker.mayBeReadLater(lsn, err) {
			keys[i] = 0
		}
	}
	r.view.Release()
	vh.LockQueues()
	request.Answer(keys)
	vh.UnlockAndDispatch()
}
