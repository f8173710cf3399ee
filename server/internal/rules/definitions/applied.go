package definitions

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// The configured file applies an entry only when that entry has changed. Otherwise each start would take back what an operator has done
// since. So the broker notes a fingerprint of each entry that it has applied. Fingerprints are stored: never change what goes into one.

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

// Print identifies the virtual host's settings. Its placement is left out, because that cannot change.
func (v *VHost) Print() access.Fingerprint {
	settings, _ := json.Marshal([]any{v.Description, v.Tags, v.DefaultQueueType, v.Tracing, v.Protected, v.IgnoreTransactionID, v.IgnoreSequence})
	return fingerprint("vhost", v.Name, string(settings))
}

// Print identifies the limits.
func (l *VHostLimits) Print() access.Fingerprint {
	return fingerprint("vhost limits", l.VHost, fmt.Sprint(l.Limits))
}

// Print identifies the parameter.
func (p *Parameter) Print() access.Fingerprint { return fingerprint("parameter", p.Name, p.Value) }

// Print identifies the policy.
func (p *Policy) Print() access.Fingerprint {
	return fingerprint("policy", p.VHost, p.Name, p.Operator, p.Pattern, string(p.ApplyTo), p.Priority, string(table(p.Definition).Raw()), p.author.text())
}

// Print identifies the exchange.
func (x *Exchange) Print() access.Fingerprint {
	return fingerprint("exchange", x.VHost, x.Name, x.Type, x.Durable, x.AutoDelete, x.Internal, string(x.Arguments.Raw()))
}

// Print identifies the queue.
func (q *Queue) Print() access.Fingerprint {
	return fingerprint("queue", q.VHost, q.Name, q.Durable, q.AutoDelete, string(q.Arguments.Raw()))
}

// Print identifies the binding.
func (b *Binding) Print() access.Fingerprint {
	return fingerprint("binding", b.VHost, b.Source, b.Destination, b.ToExchange, b.RoutingKey, string(b.Arguments.Raw()))
}

// Print identifies the bridge.
func (b *Bridge) Print() access.Fingerprint {
	return fingerprint("bridge", b.VHost, b.Component, b.Name, b.Value, b.owner.text())
}

func (o *owner) text() string { return fmt.Sprint(o.login.AppendTo(nil), o.deleted) }

// textPrint identifies the text of all files. Release 0.3.0 noted it, and no fingerprints but those of users and permissions.
func (d *Definitions) textPrint() access.Fingerprint {
	sum := sha256.New()
	for _, s := range d.sources {
		sum.Write(s.Text)
	}
	return access.Fingerprint(sum.Sum(nil))
}

// Stage is a part of the definitions that is applied as a whole.
type Stage int

// The stages, in the order in which they are applied.
const (
	NoStage       Stage = iota
	AccessStage         // users, virtual hosts, permissions, limits and global parameters
	TopologyStage       // policies, exchanges, queues and bindings
	BridgeStage
)

// Entry is one definition of any kind. A user has several.
type Entry struct {
	Stage Stage
	Print access.Fingerprint

	where Where
	vhost string // that holds the entry; empty for permissions, which also need their user
}

// Entries returns all entries.
func (d *Definitions) Entries() (all []Entry) {
	for _, u := range d.Users {
		for _, id := range []access.Fingerprint{u.LoginPrint(), u.TagsPrint(), u.LimitsPrint()} {
			all = append(all, Entry{AccessStage, id, u.Where, ""})
		}
	}
	for _, p := range d.Permissions {
		all = append(all, Entry{AccessStage, p.Print(), p.Where, ""})
	}
	for _, p := range d.TopicPermissions {
		all = append(all, Entry{AccessStage, p.Print(), p.Where, ""})
	}
	for _, p := range d.Parameters {
		all = append(all, Entry{AccessStage, p.Print(), p.Where, ""})
	}
	for _, v := range d.VHosts {
		all = append(all, Entry{AccessStage, v.Print(), v.Where, v.Name})
	}
	for _, l := range d.VHostLimits {
		all = append(all, Entry{AccessStage, l.Print(), l.Where, l.VHost})
	}
	for _, p := range d.Policies {
		all = append(all, Entry{TopologyStage, p.Print(), p.Where, p.VHost})
	}
	for _, x := range d.Exchanges {
		all = append(all, Entry{TopologyStage, x.Print(), x.Where, x.VHost})
	}
	for _, q := range d.Queues {
		all = append(all, Entry{TopologyStage, q.Print(), q.Where, q.VHost})
	}
	for _, b := range d.Bindings {
		all = append(all, Entry{TopologyStage, b.Print(), b.Where, b.VHost})
	}
	for _, b := range d.Bridges {
		all = append(all, Entry{BridgeStage, b.Print(), b.Where, b.VHost})
	}
	return all
}

// Faulty returns the fingerprints of the entries that have one of the faults.
func (d *Definitions) Faulty(faults *Faults) (prints []access.Fingerprint) {
	if len(faults.list) == 0 {
		return nil
	}
	places := make(map[Where]bool)
	for _, f := range faults.list {
		places[f.where] = true
	}
	for _, e := range d.Entries() {
		if places[e.where] {
			prints = append(prints, e.Print)
		}
	}
	return prints
}

// Against returns a copy of the configured definitions whose [Definitions.Applied] knows the notes of s. A deleted virtual host returns
// with all its contents once its own entry changes. An import is returned as it is.
func (d *Definitions) Against(s *access.State) *Definitions {
	if !d.Configured {
		return d
	}
	noted := s.Applied()
	sameText := noted[d.textPrint()]
	created := make(map[string]bool)
	for _, v := range d.VHosts {
		if _, exists := s.VHost(v.Name); !exists && !sameText && !noted[v.Print()] {
			created[v.Name] = true
		}
	}
	known := *d
	known.applied = make(map[access.Fingerprint]bool)
	for _, e := range d.Entries() {
		if (sameText || noted[e.Print]) && !created[e.vhost] {
			known.applied[e.Print] = true
		}
	}
	return &known
}

// Applied reports whether an entry has been applied before, so that later changes to its object stay. See [Definitions.Against].
func (d *Definitions) Applied(entry func() access.Fingerprint) bool {
	return len(d.applied) > 0 && d.applied[entry()] // an import computes no fingerprints
}
