package amqp010

// CloseCode is the reason for closing a connection.
type CloseCode uint16

// The reasons for closing a connection.
const (
	CloseNormal       CloseCode = 200
	CloseForced       CloseCode = 320
	CloseInvalidPath  CloseCode = 402
	CloseFramingError CloseCode = 501
)

// DetachCode is the reason for detaching a session.
type DetachCode uint8

// The reasons for detaching a session.
const (
	DetachNormal DetachCode = iota
	DetachSessionBusy
	DetachTransportBusy
	DetachNotAttached
	DetachUnknownIDs
)

// AcceptMode says whether the receiver of a transfer must accept it.
type AcceptMode uint8

// The accept modes.
const (
	AcceptExplicit AcceptMode = iota
	AcceptNone
)

// AcquireMode says whether the receiver of a transfer owns the message or only browses it.
type AcquireMode uint8

// The acquire modes.
const (
	PreAcquired AcquireMode = iota
	NotAcquired
)

// FlowMode says whether used credit comes back when the transfer is completed.
type FlowMode uint8

// The flow modes.
const (
	FlowCredit FlowMode = iota
	FlowWindow
)

// CreditUnit says what credit counts.
type CreditUnit uint8

// The units of credit.
const (
	UnitMessage CreditUnit = iota
	UnitByte
)

// Unlimited is the value of a [MessageFlow] that removes the limit.
const Unlimited = 0xffffffff

// The delivery modes.
const (
	NonPersistent = 1
	Persistent    = 2
)

// XAStatus is the outcome of a command that changes a branch.
type XAStatus uint16

// The outcomes.
const (
	XAOK XAStatus = iota
	XARolledBack
	XATimedOut
	XAHeuristicHazard
	XAHeuristicCommit
	XAHeuristicRollback
	XAHeuristicMixed
	XAReadOnly
)
