package access

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Errors of changes whose user or virtual host does not exist.
var (
	ErrNoUser  = errors.New("no such user")
	ErrNoVHost = errors.New("no such virtual host")
)

// Change is one step from a state to another: PutVHost, DeleteVHost, SetVHostLimits, PutUser, DeleteUser,
// SetUserLimits, SetPermission, ClearPermission, SetTopicPermission, ClearTopicPermission,
// ClearTopicPermissions, SetParameter, ClearParameter, SetVHostParameter, ClearVHostParameter, PutShared, DeleteShared or NoteDirectory.
type Change interface {
	// Op is the operation's name in the log.
	Op() string

	// validate finds out whether the change is about something that exists.
	validate(s *State) error
	// apply makes the change; an error means that it is malformed, and the draft is then thrown away.
	apply(d *draft) error
	encode(t amqp.Table)
}

// PutVHost creates a virtual host, or replaces its description. Limits, permissions and parameters stay.
type PutVHost struct{ VHost VHost }

// DeleteVHost deletes a virtual host and all permissions and parameters in it.
type DeleteVHost struct{ Name string }

// SetVHostLimits replaces the limits of a virtual host; an empty set removes them.
type SetVHostLimits struct {
	VHost  string
	Limits Limits
}

// PutUser creates a user, or replaces password and tags. Limits and permissions stay.
type PutUser struct{ User User }

// DeleteUser deletes a user and all of the user's permissions.
type DeleteUser struct{ Name string }

// SetUserLimits replaces the limits of a user; an empty set removes them.
type SetUserLimits struct {
	User   string
	Limits Limits
}

// SetPermission sets a user's permissions in a virtual host.
type SetPermission struct {
	Permission Permission
	Earlier    Earlier
}

// ClearPermission removes a user's permissions in a virtual host.
type ClearPermission struct{ User, VHost string }

// SetTopicPermission restricts the topics of a user in an exchange.
type SetTopicPermission struct {
	Permission TopicPermission
	Earlier    Earlier
}

// ClearTopicPermission ends the restriction of a user's topics in one exchange.
type ClearTopicPermission struct {
	User, VHost, Exchange string
	Earlier               Earlier
}

// ClearTopicPermissions ends all restrictions of a user's topics in a virtual host.
type ClearTopicPermissions struct {
	User, VHost string
	Earlier     Earlier
}

func (c PutVHost) validate(s *State) error    { return s.checkShardNames(&c.VHost) }
func (c DeleteVHost) validate(s *State) error { return s.requireVHost(c.Name) }

func (c SetVHostLimits) validate(s *State) error { return s.requireVHost(c.VHost) }

func (c PutUser) validate(*State) error         { return nil }
func (c DeleteUser) validate(s *State) error    { return s.requireUser(c.Name) }
func (c SetUserLimits) validate(s *State) error { return s.requireUser(c.User) }

func (c SetPermission) validate(s *State) error {
	return s.requireBoth(c.Permission.User, c.Permission.VHost)
}
func (c ClearPermission) validate(s *State) error { return s.requireBoth(c.User, c.VHost) }

func (c SetTopicPermission) validate(s *State) error {
	return s.requireBoth(c.Permission.User, c.Permission.VHost)
}
func (c ClearTopicPermission) validate(s *State) error  { return s.requireBoth(c.User, c.VHost) }
func (c ClearTopicPermissions) validate(s *State) error { return s.requireBoth(c.User, c.VHost) }

func (s *State) requireUser(name string) error {
	if _, ok := s.users[name]; !ok {
		return fmt.Errorf("%w: %q", ErrNoUser, name)
	}
	return nil
}

func (s *State) requireVHost(name string) error {
	if _, ok := s.vhosts[name]; !ok {
		return fmt.Errorf("%w: %q", ErrNoVHost, name)
	}
	return nil
}

func (s *State) requireBoth(user, vhost string) error {
	return cmp.Or(s.requireVHost(vhost), s.requireUser(user))
}

func (c PutVHost) apply(d *draft) error {
	if err := c.VHost.check(); err != nil {
		return err
	}
	next := &vhostEntry{vhost: c.VHost.clone()}
	if known, ok := d.vhosts[c.VHost.Name]; ok {
		next.limits, next.parameters, next.shared = known.limits, known.parameters, known.shared
	}
	d.changeVHosts()[c.VHost.Name] = next
	return nil
}

func (c DeleteVHost) apply(d *draft) error {
	if _, ok := d.vhosts[c.Name]; ok {
		delete(d.changeVHosts(), c.Name)
	}
	for user := range d.users {
		if d.MayEnter(user, c.Name) || d.anyTopics(user, c.Name) {
			a := d.account(user)
			delete(a.permissions, c.Name)
			maps.DeleteFunc(a.topics, func(key topicKey, _ *topicPermission) bool { return key.vhost == c.Name })
		}
	}
	return nil
}

func (c SetVHostLimits) apply(d *draft) error {
	if err := c.Limits.check(VHostLimits); err != nil {
		return err
	}
	if known, ok := d.vhosts[c.VHost]; ok {
		d.changeVHosts()[c.VHost] = &vhostEntry{vhost: known.vhost, limits: maps.Clone(c.Limits), parameters: known.parameters, shared: known.shared}
	}
	return nil
}

func (c PutUser) apply(d *draft) error {
	if err := c.User.check(); err != nil {
		return err
	}
	a := d.account(c.User.Name)
	if a == nil {
		a = d.adopt(&account{
			user: User{Name: c.User.Name}, permissions: make(map[string]*permission), topics: make(map[topicKey]*topicPermission),
		})
	}
	a.user = c.User.clone()
	return nil
}

func (c DeleteUser) apply(d *draft) error {
	if _, ok := d.users[c.Name]; ok {
		delete(d.changeUsers(), c.Name)
	}
	return nil
}

func (c SetUserLimits) apply(d *draft) error {
	if err := c.Limits.check(UserLimits); err != nil {
		return err
	}
	if a := d.account(c.User); a != nil {
		a.limits = maps.Clone(c.Limits)
	}
	return nil
}

func (c SetPermission) apply(d *draft) error {
	p, err := c.Permission.compile()
	if err != nil {
		return err
	}
	a := d.account(c.Permission.User)
	if _, ok := d.vhosts[c.Permission.VHost]; ok && a != nil {
		p.earlier, a.permissions[c.Permission.VHost] = c.Earlier, p
	}
	return nil
}

func (c ClearPermission) apply(d *draft) error {
	if a := d.account(c.User); a != nil {
		delete(a.permissions, c.VHost)
	}
	return nil
}

func (c SetTopicPermission) apply(d *draft) error {
	p, err := c.Permission.compile()
	if err != nil {
		return err
	}
	a := d.account(c.Permission.User)
	if _, ok := d.vhosts[c.Permission.VHost]; ok && a != nil {
		a.topics[topicKey{c.Permission.VHost, c.Permission.Exchange}] = p
		a.noteEarlier(c.Permission.VHost, c.Earlier)
	}
	return nil
}

func (c ClearTopicPermission) apply(d *draft) error {
	if a := d.account(c.User); a != nil {
		delete(a.topics, topicKey{c.VHost, c.Exchange})
		a.noteEarlier(c.VHost, c.Earlier)
	}
	return nil
}

func (c ClearTopicPermissions) apply(d *draft) error {
	if a := d.account(c.User); a != nil {
		maps.DeleteFunc(a.topics, func(key topicKey, _ *topicPermission) bool { return key.vhost == c.VHost })
		a.noteEarlier(c.VHost, c.Earlier)
	}
	return nil
}
