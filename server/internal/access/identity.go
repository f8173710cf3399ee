package access

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"time"
)

// Identity tells users apart; a name alone does not. Two logins are of the same user if their identities are equal.
type Identity struct {
	Name string
	// Backend is the back end that knows the user. It is empty for the broker's own users, whichever back end checked the password.
	Backend string
	// ID is the [User.ID] of one of the broker's own users.
	ID uint64
}

// Hash stands for the identity in the log. It is never 0.
func (id Identity) Hash() uint64 {
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(nil, id.ID), id.Backend+"/"+id.Name...))
	return binary.BigEndian.Uint64(sum[:])>>8 | 1
}

// Identity returns who has logged in.
func (l *Login) Identity() Identity { return Identity{Name: l.Name, Backend: l.Backend, ID: l.ID} }

// Identity returns the subject's user.
func (s Subject) Identity() Identity { return Identity{Name: s.User, Backend: s.Backend, ID: s.ID} }

// NoUser is a [User.ID] that no user ever has.
const NoUser = math.MaxInt64

// OperatorName stands for the owner of the data folder where a user is named.
const OperatorName = "(operator)"

// IsOperator reports whether the identity stands for the owner of the data folder.
func (id Identity) IsOperator() bool { return id == Identity{Name: OperatorName} }

// UserOf finds one of the broker's own users. It reports false for a user of another back end, and for a deleted user even if the name
// is in use again.
func (s *State) UserOf(id Identity) (User, bool) {
	a := s.users[id.Name]
	if a == nil || id.Backend != "" || a.user.ID != id.ID {
		return User{}, false
	}
	return a.user.clone(), true
}

// permissionOf returns what a subject may do, or nil. A deleted user does not get the permission of a new user with the same name.
func (s *State) permissionOf(who Subject) *permission {
	if a := s.users[who.User]; a != nil && a.user.ID == who.ID {
		return a.permissions[who.VHost]
	}
	return nil
}

// Current returns the login with the tags that its user has in s. It reports false if the login has expired or the user was deleted.
func (l *Login) Current(s *State, now time.Time) (Login, bool) {
	if !l.Expires.IsZero() && !now.Before(l.Expires) {
		return Login{}, false
	}
	current, ok := *l, true
	if l.Authority == nil {
		current.User, ok = s.UserOf(l.Identity())
	}
	if !ok {
		return Login{}, false
	}
	return current, true
}
