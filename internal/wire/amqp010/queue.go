package amqp010

// QueueDeclare creates a queue, or checks that it exists.
type QueueDeclare struct {
	Queue             string
	AlternateExchange string
	Passive           bool
	Durable           bool
	Exclusive         bool
	AutoDelete        bool
	Arguments         Map
}

// Code implements [Method].
func (*QueueDeclare) Code() Code { return CodeQueueDeclare }

func (m *QueueDeclare) fields(c *coder) {
	c.text(1, &m.Queue)
	c.optionalText(1, &m.AlternateExchange)
	c.bit(&m.Passive)
	c.bit(&m.Durable)
	c.bit(&m.Exclusive)
	c.bit(&m.AutoDelete)
	c.mapField(&m.Arguments)
}

// QueueDelete deletes a queue.
type QueueDelete struct {
	Queue    string
	IfUnused bool
	IfEmpty  bool
}

// Code implements [Method].
func (*QueueDelete) Code() Code { return CodeQueueDelete }

func (m *QueueDelete) fields(c *coder) {
	c.text(1, &m.Queue)
	c.bit(&m.IfUnused)
	c.bit(&m.IfEmpty)
}

// QueuePurge removes the ready messages of a queue.
type QueuePurge struct {
	Queue string
}

// Code implements [Method].
func (*QueuePurge) Code() Code { return CodeQueuePurge }

func (m *QueuePurge) fields(c *coder) {
	c.text(1, &m.Queue)
}

// QueueQuery asks about a queue. Its result is [QueueQueryResult].
type QueueQuery struct {
	Queue string
}

// Code implements [Method].
func (*QueueQuery) Code() Code { return CodeQueueQuery }

func (m *QueueQuery) fields(c *coder) {
	c.text(1, &m.Queue)
}

// QueueQueryResult describes a queue. Queue is empty if the queue does not exist.
type QueueQueryResult struct {
	Queue             string
	AlternateExchange string
	Durable           bool
	Exclusive         bool
	AutoDelete        bool
	Arguments         Map
	MessageCount      uint32
	SubscriberCount   uint32
}

func (*QueueQueryResult) structCode() Code { return 0x0801 }

func (m *QueueQueryResult) fields(c *coder) {
	c.optionalText(1, &m.Queue)
	c.optionalText(1, &m.AlternateExchange)
	c.bit(&m.Durable)
	c.bit(&m.Exclusive)
	c.bit(&m.AutoDelete)
	c.mapField(&m.Arguments)
	number(c, 4, &m.MessageCount)
	number(c, 4, &m.SubscriberCount)
}
