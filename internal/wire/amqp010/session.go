package amqp010

// SessionAttach opens a named session on the frame's channel.
type SessionAttach struct {
	Name  string
	Force bool
}

// Code implements [Method].
func (*SessionAttach) Code() Code { return CodeSessionAttach }

func (m *SessionAttach) fields(c *coder) {
	c.text(2, &m.Name)
	c.bit(&m.Force)
}

// SessionAttached confirms an attach.
type SessionAttached struct {
	Name string
}

// Code implements [Method].
func (*SessionAttached) Code() Code { return CodeSessionAttached }

func (m *SessionAttached) fields(c *coder) {
	c.text(2, &m.Name)
}

// SessionDetach ends a session.
type SessionDetach struct {
	Name string
}

// Code implements [Method].
func (*SessionDetach) Code() Code { return CodeSessionDetach }

func (m *SessionDetach) fields(c *coder) {
	c.text(2, &m.Name)
}

// SessionDetached confirms a detach or refuses an attach.
type SessionDetached struct {
	Name       string
	DetachCode DetachCode
}

// Code implements [Method].
func (*SessionDetached) Code() Code { return CodeSessionDetached }

func (m *SessionDetached) fields(c *coder) {
	c.text(2, &m.Name)
	number(c, 1, &m.DetachCode)
}

// SessionRequestTimeout asks the peer to keep a detached session for this many seconds.
type SessionRequestTimeout struct {
	Timeout uint32
}

// Code implements [Method].
func (*SessionRequestTimeout) Code() Code { return CodeSessionRequestTimeout }

func (m *SessionRequestTimeout) fields(c *coder) {
	number(c, 4, &m.Timeout)
}

// SessionTimeout says how many seconds a detached session is kept.
type SessionTimeout struct {
	Timeout uint32
}

// Code implements [Method].
func (*SessionTimeout) Code() Code { return CodeSessionTimeout }

func (m *SessionTimeout) fields(c *coder) {
	number(c, 4, &m.Timeout)
}

// SessionCommandPoint gives the id of the sender's next command.
type SessionCommandPoint struct {
	CommandID     uint32
	CommandOffset uint64
}

// Code implements [Method].
func (*SessionCommandPoint) Code() Code { return CodeSessionCommandPoint }

func (m *SessionCommandPoint) fields(c *coder) {
	number(c, 4, &m.CommandID)
	number(c, 8, &m.CommandOffset)
}

// SessionExpected names the commands that the sender expects next.
type SessionExpected struct {
	Commands  SequenceSet
	Fragments []byte // the encoded array, which only resumed sessions use
}

// Code implements [Method].
func (*SessionExpected) Code() Code { return CodeSessionExpected }

func (m *SessionExpected) fields(c *coder) {
	c.set(&m.Commands)
	c.bytes(4, &m.Fragments)
}

// SessionConfirmed names commands that the peer need not send again.
type SessionConfirmed struct {
	Commands  SequenceSet
	Fragments []byte // the encoded array, which only resumed sessions use
}

// Code implements [Method].
func (*SessionConfirmed) Code() Code { return CodeSessionConfirmed }

func (m *SessionConfirmed) fields(c *coder) {
	c.set(&m.Commands)
	c.bytes(4, &m.Fragments)
}

// SessionCompleted names commands that have been executed.
type SessionCompleted struct {
	Commands    SequenceSet
	TimelyReply bool
}

// Code implements [Method].
func (*SessionCompleted) Code() Code { return CodeSessionCompleted }

func (m *SessionCompleted) fields(c *coder) {
	c.set(&m.Commands)
	c.bit(&m.TimelyReply)
}

// SessionKnownCompleted names commands whose completion need not be repeated.
type SessionKnownCompleted struct {
	Commands SequenceSet
}

// Code implements [Method].
func (*SessionKnownCompleted) Code() Code { return CodeSessionKnownCompleted }

func (m *SessionKnownCompleted) fields(c *coder) {
	c.set(&m.Commands)
}

// SessionFlush asks the peer for the state of the session.
type SessionFlush struct {
	Expected  bool
	Confirmed bool
	Completed bool
}

// Code implements [Method].
func (*SessionFlush) Code() Code { return CodeSessionFlush }

func (m *SessionFlush) fields(c *coder) {
	c.bit(&m.Expected)
	c.bit(&m.Confirmed)
	c.bit(&m.Completed)
}

// SessionGap names commands that will not be sent.
type SessionGap struct {
	Commands SequenceSet
}

// Code implements [Method].
func (*SessionGap) Code() Code { return CodeSessionGap }

func (m *SessionGap) fields(c *coder) {
	c.set(&m.Commands)
}
