package access

import (
	"cmp"
	"fmt"

	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
)

// Operation is a kind of access to a resource.
type Operation uint8

// The operations (chapter 24).
const (
	Configure Operation = iota
	Write
	Read
)

// String returns "configure", "write" or "read".
func (o Operation) String() string { return [...]string{"configure", "write", "read"}[o%3] }

// Kind is what a resource is.
type Kind uint8

// The kinds of resources.
const (
	KindExchange Kind = iota
	KindQueue
)

// String returns "exchange" or "queue".
func (k Kind) String() string { return [...]string{"exchange", "queue"}[k%2] }

// Resource is what permission is asked for. It need not exist.
type Resource struct {
	Kind Kind
	Name string
}

// Exchange is the exchange of a name.
func Exchange(name string) Resource { return Resource{KindExchange, name} }

// Queue is the queue of a name.
func Queue(name string) Resource { return Resource{KindQueue, name} }

// shown returns the resource as patterns and users see it: the default exchange has a name here.
func (r Resource) shown() Resource {
	if r == (Resource{Kind: KindExchange}) {
		r.Name = schema.DefaultExchange
	}
	return r
}

// Subject is whom a channel works for, and where.
type Subject struct {
	User, VHost string
	// Backend and ID complete the user's [Identity].
	Backend string
	ID      uint64
	// ClientID is the client's name in protocols that have one (MQTT).
	ClientID string
	// Authority decides about him; nil stands for the permissions in the State.
	Authority Authority
	// Monitors and Administers are the tags of the login. They matter only with an Authority: the State has the current tags of its users.
	Monitors, Administers bool
}

// Permission is what a user may do in a virtual host: three patterns of names. An empty one stands for
// ^$, which is no name at all but the empty one.
type Permission struct {
	User, VHost            string
	Configure, Write, Read string
}

// permission is a Permission with its patterns made. Immutable.
type permission struct {
	Permission
	patterns [3]*pattern.Pattern // by Operation
	earlier  Earlier
}

func (p Permission) compile() (*permission, error) {
	compiled := &permission{Permission: p}
	for o, source := range []string{Configure: p.Configure, Write: p.Write, Read: p.Read} {
		made, err := compileAccess(source)
		if err != nil {
			return nil, fmt.Errorf("%s of user %q in virtual host %q: %w", Operation(o), p.User, p.VHost, err)
		}
		compiled.patterns[o] = made
	}
	return compiled, nil
}

func compileAccess(source string) (*pattern.Pattern, error) {
	source = cmp.Or(source, "^$")
	made, err := pattern.Compile(source)
	if err != nil {
		return nil, fmt.Errorf("pattern %q: %w", source, err)
	}
	return made, nil
}

// Check refuses an operation that the subject has no permission for (AUTH-01). Errors are *refusal.Error.
func (s *State) Check(who Subject, o Operation, r Resource) error {
	return s.permission(who.User, who.VHost).check(who, o, r)
}

func (p *permission) check(who Subject, o Operation, r Resource) error {
	allowed, err := p.allowsTo(who, o, r)
	if allowed {
		return nil
	}
	r = r.shown()
	return refusal.Errorf(refusal.Forbidden, "%s%s access to %s '%s' in vhost '%s' refused for user '%s'",
		timeoutPrefix(err), o, r.Kind, r.Name, who.VHost, who.User)
}

// allowsTo asks the subject's authority, or else the permission. A nil permission allows nothing. An error means that matching took too
// long, and comes with a refusal.
func (p *permission) allowsTo(who Subject, o Operation, r Resource) (bool, error) {
	if who.Authority != nil {
		return who.Authority.Allows(who.VHost, o, r.shown()), nil
	}
	if p == nil || p.exceedsACL(who, o, r) {
		return false, nil
	}
	return p.patterns[o%3].Test(r.shown().Name)
}

// timeoutPrefix begins the text of a refusal if the permission's expression took too long to match. It comes first, because the name is
// long in this case, and the end of the text may be cut off.
func timeoutPrefix(err error) string {
	if err == nil {
		return ""
	}
	return "expression of the permission takes too long to match: "
}

// CheckAny refuses if the subject may neither configure nor write nor read the resource: that is what a
// passive declaration asks for. Errors are *refusal.Error.
func (s *State) CheckAny(who Subject, r Resource) error {
	return s.permission(who.User, who.VHost).checkAny(who, r)
}

func (p *permission) checkAny(who Subject, r Resource) error {
	var overrun error
	for _, o := range [...]Operation{Configure, Write, Read} {
		allowed, err := p.allowsTo(who, o, r)
		if allowed {
			return nil
		}
		overrun = cmp.Or(overrun, err)
	}
	r = r.shown()
	return refusal.Errorf(refusal.Forbidden, "%saccess to %s '%s' in vhost '%s' refused for user '%s'",
		timeoutPrefix(overrun), r.Kind, r.Name, who.VHost, who.User)
}
