package amqp010

// XAResult is the result of the commands that change a branch.
type XAResult struct {
	Status XAStatus
}

func (*XAResult) structCode() Code { return 0x0601 }

func (m *XAResult) fields(c *coder) {
	number(c, 2, &m.Status)
}

// Xid identifies a branch of a distributed transaction.
type Xid struct {
	Format   uint32
	GlobalID string
	BranchID string
}

func (*Xid) structCode() Code { return 0x0604 }

func (m *Xid) fields(c *coder) {
	number(c, 4, &m.Format)
	c.text(1, &m.GlobalID)
	c.text(1, &m.BranchID)
}

// DtxSelect lets the session work in branches.
type DtxSelect struct{}

// Code implements [Method].
func (*DtxSelect) Code() Code { return CodeDtxSelect }

func (*DtxSelect) fields(*coder) {}

// DtxStart associates the session with a branch.
type DtxStart struct {
	Xid    Xid
	Join   bool
	Resume bool
}

// Code implements [Method].
func (*DtxStart) Code() Code { return CodeDtxStart }

func (m *DtxStart) fields(c *coder) {
	c.xid(&m.Xid)
	c.bit(&m.Join)
	c.bit(&m.Resume)
}

// DtxEnd ends the session's work in a branch.
type DtxEnd struct {
	Xid     Xid
	Fail    bool
	Suspend bool
}

// Code implements [Method].
func (*DtxEnd) Code() Code { return CodeDtxEnd }

func (m *DtxEnd) fields(c *coder) {
	c.xid(&m.Xid)
	c.bit(&m.Fail)
	c.bit(&m.Suspend)
}

// DtxCommit commits a branch.
type DtxCommit struct {
	Xid      Xid
	OnePhase bool
}

// Code implements [Method].
func (*DtxCommit) Code() Code { return CodeDtxCommit }

func (m *DtxCommit) fields(c *coder) {
	c.xid(&m.Xid)
	c.bit(&m.OnePhase)
}

// DtxForget discards the heuristic outcome of a branch.
type DtxForget struct {
	Xid Xid
}

// Code implements [Method].
func (*DtxForget) Code() Code { return CodeDtxForget }

func (m *DtxForget) fields(c *coder) {
	c.xid(&m.Xid)
}

// DtxGetTimeout asks for the timeout of a branch. Its result is [GetTimeoutResult].
type DtxGetTimeout struct {
	Xid Xid
}

// Code implements [Method].
func (*DtxGetTimeout) Code() Code { return CodeDtxGetTimeout }

func (m *DtxGetTimeout) fields(c *coder) {
	c.xid(&m.Xid)
}

// GetTimeoutResult is the timeout of a branch, in seconds.
type GetTimeoutResult struct {
	Timeout uint32
}

func (*GetTimeoutResult) structCode() Code { return 0x0602 }

func (m *GetTimeoutResult) fields(c *coder) {
	number(c, 4, &m.Timeout)
}

// DtxPrepare prepares a branch.
type DtxPrepare struct {
	Xid Xid
}

// Code implements [Method].
func (*DtxPrepare) Code() Code { return CodeDtxPrepare }

func (m *DtxPrepare) fields(c *coder) {
	c.xid(&m.Xid)
}

// DtxRecover asks for the prepared branches. Its result is [RecoverResult].
type DtxRecover struct{}

// Code implements [Method].
func (*DtxRecover) Code() Code { return CodeDtxRecover }

func (*DtxRecover) fields(*coder) {}

// RecoverResult lists the branches that are prepared or have a heuristic outcome.
type RecoverResult struct {
	InDoubt []Xid
}

func (*RecoverResult) structCode() Code { return 0x0603 }

func (m *RecoverResult) fields(c *coder) {
	c.xids(&m.InDoubt)
}

// DtxRollback rolls a branch back.
type DtxRollback struct {
	Xid Xid
}

// Code implements [Method].
func (*DtxRollback) Code() Code { return CodeDtxRollback }

func (m *DtxRollback) fields(c *coder) {
	c.xid(&m.Xid)
}

// DtxSetTimeout sets the timeout of a branch, in seconds.
type DtxSetTimeout struct {
	Xid     Xid
	Timeout uint32
}

// Code implements [Method].
func (*DtxSetTimeout) Code() Code { return CodeDtxSetTimeout }

func (m *DtxSetTimeout) fields(c *coder) {
	c.xid(&m.Xid)
	number(c, 4, &m.Timeout)
}
