package definitions

import (
	"crypto/sha256"
	"fmt"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// The configured file sets a password, tags, limits or permissions only when the file's own entry has changed. Otherwise each start would
// bring back what an operator has revoked. So the broker notes a fingerprint of each entry that it has applied.

func fingerprint(parts ...any) access.Fingerprint {
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", parts))
	return access.Fingerprint(sum[:])
}

// LoginPrint identifies the user's name and password.
func (u *User) LoginPrint() access.Fingerprint {
	return fingerprint("login", u.Name, u.Password, u.PasswordHash)
}

// TagsPrint identifies the user's tags.
func (u *User) TagsPrint() access.Fingerprint {
	return fingerprint("tags", u.Name, fmt.Sprintf("%q", u.Tags))
}

// LimitsPrint identifies the user's limits.
func (u *User) LimitsPrint() access.Fingerprint {
	return fingerprint("limits", u.Name, fmt.Sprint(u.Limits))
}

// Print identifies the permission.
func (p *Permission) Print() access.Fingerprint {
	return fingerprint("permission", p.User, p.VHost, p.Configure, p.Write, p.Read)
}

// Print identifies the topic permission.
func (p *TopicPermission) Print() access.Fingerprint {
	return fingerprint("topic", p.User, p.VHost, p.Exchange, p.Write, p.Read)
}

// Print identifies the text of all files.
func (d *Definitions) Print() access.Fingerprint {
	sum := sha256.New()
	for _, s := range d.sources {
		sum.Write(s.Text)
	}
	return access.Fingerprint(sum.Sum(nil))
}

// Prints returns all fingerprints of the definitions.
func (d *Definitions) Prints() []access.Fingerprint {
	all := []access.Fingerprint{d.Print()}
	for i := range d.Users {
		all = append(all, d.Users[i].LoginPrint(), d.Users[i].TagsPrint(), d.Users[i].LimitsPrint())
	}
	for i := range d.Permissions {
		all = append(all, d.Permissions[i].Print())
	}
	for i := range d.TopicPermissions {
		all = append(all, d.TopicPermissions[i].Print())
	}
	return all
}
