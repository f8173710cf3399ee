package segment

import "slices"

// Compaction may keep a message for the history of a queue that it has left. Its route then names that queue with formerBit set. No queue
// has such an id, so a replay does not bring the message back, even if its settlement is gone.
const formerBit QueueID = 1 << 60

// Former returns the id by which a route names a queue that the message has left.
func (id QueueID) Former() QueueID { return id | formerBit }

// IsFormer reports whether id is a result of Former.
func (id QueueID) IsFormer() bool { return id&formerBit != 0 }

// Plain is the inverse of Former. It returns any other id unchanged.
func (id QueueID) Plain() QueueID { return id &^ formerBit }

// Received changes the ids of a route to plain ones, for a reader that asks which queues have received the message. It returns how many
// of them were not former ones; those come first.
func Received(route []QueueID) (holders int) {
	holders = slices.IndexFunc(route, QueueID.IsFormer)
	if holders < 0 {
		return len(route)
	}
	for i, id := range route {
		route[i] = id.Plain()
	}
	return holders
}
