package amqp010

// MessageTransfer carries a message. Decoding turns an absent accept-mode into [AcceptNone].
type MessageTransfer struct {
	Destination string
	AcceptMode  AcceptMode
	AcquireMode AcquireMode
}

// Code implements [Method].
func (*MessageTransfer) Code() Code { return CodeMessageTransfer }

func (m *MessageTransfer) fields(c *coder) {
	c.text(1, &m.Destination)
	if !number(c, 1, &m.AcceptMode) {
		m.AcceptMode = AcceptNone
	}
	number(c, 1, &m.AcquireMode)
}

// MessageAccept takes responsibility for messages.
type MessageAccept struct {
	Transfers SequenceSet
}

// Code implements [Method].
func (*MessageAccept) Code() Code { return CodeMessageAccept }

func (m *MessageAccept) fields(c *coder) {
	c.set(&m.Transfers)
}

// MessageReject refuses messages.
type MessageReject struct {
	Transfers  SequenceSet
	RejectCode uint16
	Text       string
}

// Code implements [Method].
func (*MessageReject) Code() Code { return CodeMessageReject }

func (m *MessageReject) fields(c *coder) {
	c.set(&m.Transfers)
	number(c, 2, &m.RejectCode)
	c.optionalText(1, &m.Text)
}

// MessageRelease returns acquired messages to their queues.
type MessageRelease struct {
	Transfers      SequenceSet
	SetRedelivered bool
}

// Code implements [Method].
func (*MessageRelease) Code() Code { return CodeMessageRelease }

func (m *MessageRelease) fields(c *coder) {
	c.set(&m.Transfers)
	c.bit(&m.SetRedelivered)
}

// MessageAcquire takes browsed messages. Its result is [Acquired].
type MessageAcquire struct {
	Transfers SequenceSet
}

// Code implements [Method].
func (*MessageAcquire) Code() Code { return CodeMessageAcquire }

func (m *MessageAcquire) fields(c *coder) {
	c.set(&m.Transfers)
}

// Acquired names the transfers that an acquire took.
type Acquired struct {
	Transfers SequenceSet
}

func (*Acquired) structCode() Code { return 0x0404 }

func (m *Acquired) fields(c *coder) {
	c.set(&m.Transfers)
}

// MessageSubscribe starts a subscription, which has no credit yet.
type MessageSubscribe struct {
	Queue       string
	Destination string
	AcceptMode  AcceptMode
	AcquireMode AcquireMode
	Exclusive   bool
	ResumeID    string
	ResumeTTL   uint64
	Arguments   Map
}

// Code implements [Method].
func (*MessageSubscribe) Code() Code { return CodeMessageSubscribe }

func (m *MessageSubscribe) fields(c *coder) {
	c.text(1, &m.Queue)
	c.text(1, &m.Destination)
	number(c, 1, &m.AcceptMode)
	number(c, 1, &m.AcquireMode)
	c.bit(&m.Exclusive)
	c.optionalText(2, &m.ResumeID)
	nonZero(c, 8, &m.ResumeTTL)
	c.mapField(&m.Arguments)
}

// MessageCancel ends a subscription.
type MessageCancel struct {
	Destination string
}

// Code implements [Method].
func (*MessageCancel) Code() Code { return CodeMessageCancel }

func (m *MessageCancel) fields(c *coder) {
	c.text(1, &m.Destination)
}

// MessageSetFlowMode chooses how a subscription's credit comes back.
type MessageSetFlowMode struct {
	Destination string
	FlowMode    FlowMode
}

// Code implements [Method].
func (*MessageSetFlowMode) Code() Code { return CodeMessageSetFlowMode }

func (m *MessageSetFlowMode) fields(c *coder) {
	c.text(1, &m.Destination)
	number(c, 1, &m.FlowMode)
}

// MessageFlow adds to a subscription's credit.
type MessageFlow struct {
	Destination string
	Unit        CreditUnit
	Value       uint32
}

// Code implements [Method].
func (*MessageFlow) Code() Code { return CodeMessageFlow }

func (m *MessageFlow) fields(c *coder) {
	c.text(1, &m.Destination)
	number(c, 1, &m.Unit)
	number(c, 4, &m.Value)
}

// MessageFlush sends the ready messages that the credit covers, and then drops the credit.
type MessageFlush struct {
	Destination string
}

// Code implements [Method].
func (*MessageFlush) Code() Code { return CodeMessageFlush }

func (m *MessageFlush) fields(c *coder) {
	c.text(1, &m.Destination)
}

// MessageStop drops a subscription's credit.
type MessageStop struct {
	Destination string
}

// Code implements [Method].
func (*MessageStop) Code() Code { return CodeMessageStop }

func (m *MessageStop) fields(c *coder) {
	c.text(1, &m.Destination)
}
