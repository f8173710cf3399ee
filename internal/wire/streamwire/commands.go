package streamwire

import "fmt"

// Key identifies a command.
type Key uint16

// The commands.
const (
	DeclarePublisher Key = iota + 1
	Publish
	PublishConfirm
	PublishError
	QuerySequence
	DeletePublisher
	Subscribe
	Deliver
	Credit
	StoreOffset
	QueryOffset
	Unsubscribe
	Create
	Delete
	Metadata
	MetadataUpdate
	PeerProperties
	SASLHandshake
	SASLAuthenticate
	Tune
	Open
	Close
	Heartbeat
	Route
	Partitions
	ConsumerUpdate
	CommandVersions
	StreamStats
	CreateSuperStream
	DeleteSuperStream
	ResolveOffset

	// Response is added to the key of a response.
	Response Key = 0x8000
)

// MaxVersion returns the newest version of a command.
func (k Key) MaxVersion() uint16 {
	if k == Publish || k == Deliver {
		return 2
	}
	return 1
}

// Code is the result in a response. As an error it is any code but OK.
type Code uint16

// The codes.
const (
	OK Code = iota + 1
	NoStream
	SubscriptionExists
	NoSubscription
	StreamExists
	NotAvailable
	UnknownMechanism
	AuthenticationFailed
	SASLError
	SASLChallenge
	LoopbackOnly
	VHostRefused
	UnknownFrame
	FrameTooLarge
	InternalError
	AccessRefused
	PreconditionFailed
	NoPublisher
	NoOffset
	MechanismChanged
	UserChanged
)

var codeTexts = [...]string{
	"ok", "no such stream", "subscription id in use", "no such subscription", "stream exists", "stream not available", "unknown SASL mechanism",
	"authentication failed", "SASL error", "SASL challenge", "user may log in only from localhost", "virtual host refused", "unknown frame",
	"frame too large", "internal error", "access refused", "precondition failed", "no such publisher", "no stored offset",
	"SASL mechanism cannot change", "user cannot change",
}

// Error implements error.
func (c Code) Error() string {
	if int(c-1) < len(codeTexts) {
		return codeTexts[c-1]
	}
	return fmt.Sprintf("response code %d", uint16(c))
}

// Start says where a subscription begins.
type Start struct {
	Kind  uint16
	Value uint64 // an offset, or a time in ms
}

// The kinds of starts. StartNone is valid only in the answer to a ConsumerUpdate.
const (
	StartNone = iota
	StartFirst
	StartLast
	StartNext
	StartOffset
	StartTime
)
