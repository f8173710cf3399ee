package model

// Handling is a consumer's ack or final rejection of a message.
type Handling struct {
	QueueName
	*Message
	Result string // as log outcomes prints it
	// Certain is false if the log need not name the consumer: the queue may still park the message, or a prepared branch has the ack.
	Certain bool
}

func (q *Queue) noteHandling(m *Message, result string, certain bool) {
	b := q.host.broker
	b.Handlings = append(b.Handlings, Handling{QueueName{q.host.Name, q.Name}, m, result, certain})
}
