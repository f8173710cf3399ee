package bridge

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Kind says what a link is.
type Kind string

// The kinds of links.
const (
	Shovel            Kind = "shovel"
	FederatedExchange Kind = "exchange"
	FederatedQueue    Kind = "queue"
)

// Key tells links apart.
type Key struct {
	Kind  Kind
	VHost string
	// Name is the shovel's, or the upstream's.
	Name string
	// Local is the federated exchange or queue, and Remote its name at the upstream. A shovel has neither.
	Local, Remote string
}

// ID returns a short name for the key that is the same on every node and after a restart.
func (k Key) ID() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %q", k.Kind, k.VHost, k.Name, k.Local, k.Remote))
	return hex.EncodeToString(sum[:8])
}

// String names the link in logs, and its connections.
func (k Key) String() string {
	if k.Kind == Shovel {
		return "Shovel " + k.Name
	}
	return fmt.Sprintf("Federation link (upstream: %s, %s: %s)", k.Name, k.Kind, k.Local)
}

// Plan is a link that should run.
type Plan struct {
	Key
	// Version holds all the settings of the link. The supervisor restarts a link whose version or owner changes. It may hold passwords, and
	// is never shown.
	Version string
	// Owner is the user whose rights the link has at this broker. The zero value is the operator, who has all rights.
	Owner access.SavedLogin
	// Expires, unless it is zero, is when a permission ends that the link itself checks. The supervisor then restarts the link.
	Expires time.Time
	// Source and Destination describe the ends until they are connected.
	Source, Destination End
	// ReconnectDelay is the longest wait between attempts. With 0, a link that has failed stays down until it is restarted.
	ReconnectDelay time.Duration
	// Transient is set if a restart may end the link until a client declares its exchange again. That is no reason for a cleanup.
	Transient bool
	Link      Link

	host *broker.VHost // set by the supervisor; a host that is deleted and made again is another
}

// Link moves messages from one place to another. The supervisor never makes two calls at a time for one [Key].
type Link interface {
	// Run makes one attempt: it connects, and forwards messages with [Attempt.Meter] until ctx ends or something fails. The error is
	// shown as the cause, so it must hold no password. The link is not run again if Run returns nil before ctx has ended. The supervisor closes
	// the attempt's connections afterwards.
	Run(ctx context.Context, a *Attempt) error
}

// Failing is a [Link] that cannot run.
type Failing struct{ Cause error }

// Run implements [Link].
func (f Failing) Run(context.Context, *Attempt) error { return f.Cause }

// Retirer is a [Link] that leaves something at another broker.
type Retirer interface {
	// Retire removes that. It is called after the last Run, when no plan has the link's key any more. It is not called for a restart, a
	// change of settings, a shutdown or a change of leader. After an error it is called again, unless that is a forward.Final.
	Retire(ctx context.Context, a *Attempt) error
}

// Leaver is a [Link] whose queue at a source must not go on growing after its settings have changed.
type Leaver interface {
	Link
	// Sources returns the sources at which the link may have a queue to remove.
	Sources() []spec.URI
	// Save returns the input of the link's [Resumer].
	Save() Saved
	// Leaves returns the link's sources that next may not read.
	Leaves(next Link) []spec.URI
	// Leave unbinds the queue at one of them, and deletes it if it is empty. It does nothing if the next link reads that queue at another
	// address. It runs beside that link, once that has connected, and is retried like Retire. next is nil if the link was removed.
	Leave(ctx context.Context, a *Attempt, source spec.URI, next *Attempt) error
}

// Saved is the part of a link that its cleanup needs after a restart.
type Saved struct {
	// Value is that of the link's parameter, with its passwords.
	Value []byte `json:"value"`
	// Delegates are the encoded logins of further users whose permissions limit the link.
	Delegates [][]byte `json:"delegates,omitempty"`
	// Queue is the name of a federation link's queue, if it is known.
	Queue []byte `json:"queue,omitempty"`
}

// Resumer makes a link of an earlier term again. That link only cleans up, and is never run.
type Resumer func(b *broker.Broker, vh *broker.VHost, key Key, saved Saved) (Leaver, error)

// Planner returns the links that a virtual host should have. It is called without a lock, one call at a time, after each change of
// parameters. If follows is true, it is also called after each change of the host's exchanges, queues or policies.
// The link of a plan whose version has not changed is discarded, so making one must have no effect.
type Planner func(b *broker.Broker, vh *broker.VHost) (plans []Plan, follows bool)
