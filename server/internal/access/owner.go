package access

import (
	"fmt"
	"strings"
	"time"
)

// FullSaver is a [Saver] whose Save keeps only the rights to write.
type FullSaver interface {
	// SaveAll is Save with the rights to read and to configure too.
	SaveAll() string
}

// AsOwner returns the login as the owner of a parameter or a policy. The rights of a token end with the token, because nobody could
// withdraw them otherwise. An administrator is the exception, who could give a lasting user the same rights.
func (l *Login) AsOwner() SavedLogin {
	saved := l.Save()
	if saved.IsOperator() {
		return SavedLogin{}
	}
	if l.Backend != "" {
		saved.Tags = strings.Join(l.Tags, ",")
	}
	if a, ok := l.Authority.(FullSaver); ok {
		saved.Rights = a.SaveAll()
	}
	if l.MayAdminister() || l.Authority == nil {
		saved.Expires = 0
	}
	return saved
}

// OwnerLogin returns the login with which a bridge enters a virtual host of this broker: its owner's, with the permissions that the owner
// has now. The operator may do everything. An error names the owner and the cause. It may wait for a server, so no lock may be held.
func (c *Control) OwnerLogin(owner SavedLogin, vhost string, now time.Time) (Login, error) {
	if owner == (SavedLogin{}) {
		return OperatorLogin(), nil
	}
	if owner.Expired(now.UnixMilli()) {
		return Login{}, fmt.Errorf("the token of its owner %q has expired; set it again with a new token", owner.Name)
	}
	login, err := c.Resume(owner, vhost)
	if err != nil {
		return Login{}, fmt.Errorf("its owner %q cannot log in: %w", owner.Name, err)
	}
	if owner.Backend != "" {
		login.Tags = ParseTags(owner.Tags)
	}
	if owner.Expires != 0 {
		login.Expires = time.UnixMilli(owner.Expires)
	}
	return login, nil
}

// ResumeClient is [Control.Resume] for a client that may be one of the operator's bridges.
func (c *Control) ResumeClient(saved SavedLogin, vhost string) (Login, error) {
	login, err := c.Resume(saved, vhost)
	if err != nil && saved.IsOperator() {
		return OperatorLogin(), nil
	}
	return login, err
}

// OperatorLogin returns the login of the owner of the data folder, who may do everything.
func OperatorLogin() Login {
	return Login{User: User{Name: OperatorName, Tags: []string{TagAdministrator, TagImpersonator}}, Authority: unrestricted{}}
}

// unrestricted is the operator's [Authority].
type unrestricted struct{}

func (unrestricted) MayEnter(string) bool                               { return true }
func (unrestricted) Allows(string, Operation, Resource) bool            { return true }
func (unrestricted) AllowsTopic(string, Operation, string, string) bool { return true }
func (unrestricted) Generation() uint64                                 { return 0 }
