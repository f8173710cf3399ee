package schema

import (
	"encoding/binary"
	"errors"

	"github.com/millrace-mq/millrace/router"
)

// Scope says what an operation changes.
type Scope uint8

const (
	Broker Scope = 1 + iota // users, permissions, parameters or the set of virtual hosts; package access encodes these
	VHost                   // the virtual host in the "vhost" field; package state encodes these
	Log                     // what the log keeps; package state encodes these
)

// Operation describes an operation of a topology record. The zero value is an unknown operation.
type Operation struct {
	Scope Scope
	// InSnapshots is true if the operation has a lasting effect, which topology snapshots and checkpoints must repeat.
	InSnapshots bool
}

// The values of the "op" field.
const (
	PutVHost              = "vhost.create"
	DeleteVHost           = "vhost.delete"
	SetVHostLimits        = "vhost_limits.set"
	PutUser               = "user.put"
	DeleteUser            = "user.delete"
	SetUserLimits         = "user_limits.set"
	SetPermission         = "permission.set"
	ClearPermission       = "permission.clear"
	SetTopicPermission    = "topic_permission.set"
	ClearTopicPermission  = "topic_permission.clear"
	ClearTopicPermissions = "topic_permissions.clear"
	SetParameter          = "parameter.set"
	ClearParameter        = "parameter.clear"
	SetVHostParameter     = "vhost_parameter.set"
	ClearVHostParameter   = "vhost_parameter.clear"
	PutShared             = "shared.put" // a super stream or policy of a sharded virtual host
	DeleteShared          = "shared.delete"
	NoteDirectory         = "directory.note" // the revision of the directory that a raft group has copied

	DeclareExchange = "exchange.declare"
	DeleteExchange  = "exchange.delete"
	DeclareQueue    = "queue.declare"
	DeleteQueue     = "queue.delete"
	PauseQueue      = "queue.pause"
	ResumeQueue     = "queue.resume"
	PurgeQueue      = "queue.purge"     // history only: the messages leave through settle records
	ReleaseWaiting  = "waiting.release" // history only, like the next one
	CancelWaiting   = "waiting.cancel"
	NoteRemoval     = "removal.note" // history only: who took messages in one of the ways of [Removal]
	RestoreQueue    = "queue.restore"
	Bind            = "bind"
	Unbind          = "unbind"
	PutPolicy       = "policy.put"
	DeletePolicy    = "policy.delete"
	DeclareHolding  = "keeper.declare" // a hidden queue that holds messages for an exchange
	NoteStream      = "stream.note"    // a stream's first offset and its consumers' positions
	NoteBundles     = "stream.bundles" // NoteStream for a stream that may have bundles, so that versions without them refuse it
	NoteCold        = "stream.cold"    // NoteBundles for a stream that may have a cold part
	DeclareStream   = "stream.declare" // not DeclareQueue, so that versions without streams refuse it

	RaiseFloor    = "history.floor"  // the record from which on the log is kept whole
	KeepTransient = "transient.keep" // see [Keeping]
	KeepErased    = "erasure.keep"   // the messages in the field "lists" stay erased, whichever object has them
	FinishErasure = "erasure.finish" // no member has the messages of the erasure in the field "record" any more
	NotePlan      = "plan.apply"     // history only: see [PlanNote]

	// NoteUsed names the highest virtual host id ever used, says whether there has been a user, and names the record to which the log last
	// went back. Only such a rewind logs it outside topology snapshots.
	NoteUsed = "broker.used"

	// These appear in start and consumer records, not in topology records.
	StartBroker   = "broker.start"
	StartConsumer = "consumer.start"
)

// Removal is a way in which an operator removes messages, and which has no operation of its own. It is the field "how" of [NoteRemoval].
// Readers must accept other values.
type Removal string

// The ways to remove messages.
const (
	Moved           Removal = "queue.move"
	MovedAway       Removal = "queue.move-away" // to another broker or virtual host; it is noted when it begins, without a count
	Retried         Removal = "queue.retry"
	Discarded       Removal = "queue.discard"
	Downloaded      Removal = "queue.download" // the messages stay
	Replayed        Removal = "replay"         // nothing is removed; it is noted when it begins, and again with a count
	Taken           Removal = "queue.get"
	Rejected        Removal = "queue.reject"
	Limited         Removal = "queue.limit"         // by a policy; it precedes the removals, estimates their count, and lists all of the queue's messages
	Erased          Removal = "erase"               // it follows the erasure's record, and has no name
	DeletedSessions Removal = "mqtt.delete-session" // it counts sessions, not their messages
	DeletedRetained Removal = "mqtt.delete-retained"
	// These two follow an operator's decision, whose own record is a publish that compaction drops.
	CommittedBranch  Removal = "transaction.commit"
	RolledBackBranch Removal = "transaction.rollback"
	// LimitUndone follows the undo that gives a stream back what [Limited] has removed.
	LimitUndone Removal = "queue.undo-limit"
	// These change what a stream remembers of its clients. They count offsets or publishers, and the field "to" has the details.
	SetOffset        Removal = "offset.set"
	DeletedOffsets   Removal = "offset.delete"
	ForgotPublishers Removal = "offset.forget-publishers"
)

// SettledFrom is the field of [StartBroker] and [RaiseFloor] that names the record from which on every settlement is logged. Before it,
// the log may not say how a message left its queue if it would not have outlasted a restart there. A start without the field ends the promise.
const SettledFrom = "settled_from"

// Routine is the flag of a deletion that is a part of a client's ordinary work. The audit trail does not keep it beyond the complete history.
const Routine = "routine"

// Bounded is the flag of a queue's deletion whose pin must not have the queue's name. Every snapshot repeats the pins, so the name would
// outlast the bound on the history.
const Bounded = "bounded"

// Command is the field with a number that the records of one command share, if it may cover many queues.
const Command = "command"

// Changed is the field of a [PutVHost] for a virtual host that exists already. It says for people what the record changes.
const Changed = "changed"

// Definition is the field in which the record of a deletion repeats what it deletes, as the entries of a topology snapshot. In the change
// of a policy it has the change that reverses it.
const Definition = "definition"

// Operations holds every operation of a topology record, by name. Callers must not modify it.
var Operations = map[string]Operation{
	PutVHost:              {Broker, true},
	DeleteVHost:           {Broker, true},
	SetVHostLimits:        {Broker, true},
	PutUser:               {Broker, true},
	DeleteUser:            {Broker, true},
	SetUserLimits:         {Broker, true},
	SetPermission:         {Broker, true},
	ClearPermission:       {Broker, true},
	SetTopicPermission:    {Broker, true},
	ClearTopicPermission:  {Broker, true},
	ClearTopicPermissions: {Broker, true},
	SetParameter:          {Broker, true},
	ClearParameter:        {Broker, true},
	SetVHostParameter:     {Broker, true},
	ClearVHostParameter:   {Broker, true},
	PutShared:             {Broker, true},
	DeleteShared:          {Broker, true},
	NoteDirectory:         {Broker, true},

	DeclareExchange: {VHost, true},
	DeleteExchange:  {VHost, true},
	DeclareQueue:    {VHost, true},
	DeleteQueue:     {VHost, true},
	PauseQueue:      {VHost, true},
	ResumeQueue:     {VHost, true},
	PurgeQueue:      {VHost, false},
	ReleaseWaiting:  {VHost, false},
	CancelWaiting:   {VHost, false},
	NoteRemoval:     {VHost, false},
	RestoreQueue:    {VHost, true},
	Bind:            {VHost, true},
	Unbind:          {VHost, true},
	PutPolicy:       {VHost, true},
	DeletePolicy:    {VHost, true},
	DeclareHolding:  {VHost, true},
	NoteStream:      {VHost, true},
	NoteBundles:     {VHost, true},
	NoteCold:        {VHost, true},
	DeclareStream:   {VHost, true},

	RaiseFloor:    {Log, true},
	KeepTransient: {Log, true},
	KeepErased:    {Log, true},
	FinishErasure: {Log, false},
	NotePlan:      {Log, false},
}

// Superseded reports whether an operation failed only because its exchange or queue is gone or has been declared differently. A replay
// ignores such errors: its state may be ahead of the record, or records may be missing.
func Superseded(err error) bool {
	return errors.As(err, new(router.NoExchange)) || errors.As(err, new(router.NoQueue)) || errors.As(err, new(router.Mismatch))
}

// CutEntry splits the first entry off the payload of a topology snapshot. An entry is an operation's table, preceded by its length as a
// little-endian uint32. ok is false if the payload is too short.
func CutEntry(payload []byte) (entry, rest []byte, ok bool) {
	if len(payload) < 4 || uint64(binary.LittleEndian.Uint32(payload)) > uint64(len(payload)-4) {
		return nil, nil, false
	}
	end := 4 + int(binary.LittleEndian.Uint32(payload))
	return payload[4:end], payload[end:], true
}
