package access

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/pattern"
)

// TopicPermission restricts the routing keys that a user may write or read in one topic exchange
// (AUTH-03). Patterns may hold {username}, {vhost} and {client_id}, which stand for the subject's own.
type TopicPermission struct {
	User, VHost, Exchange string
	Write, Read           string
}

// topicPermission is a TopicPermission with its patterns made; without them, it permits nothing.
// Immutable.
type topicPermission struct {
	TopicPermission
	write, read *pattern.Pattern
	levels      [3]bool // by Operation: see hasLevels
}

// clientID is the variable that is not known before somebody connects.
const clientID = "{client_id}"

func (p TopicPermission) compile() (*topicPermission, error) {
	return p.compileFor(Subject{User: p.User, VHost: p.VHost})
}

// compileFor makes the patterns with the subject's names in them. A client that has no name leaves that
// variable as it stands, as in RabbitMQ.
func (p TopicPermission) compileFor(who Subject) (*topicPermission, error) {
	names := []string{"{username}", regexp.QuoteMeta(who.User), "{vhost}", regexp.QuoteMeta(who.VHost)}
	if who.ClientID != "" {
		names = append(names, clientID, regexp.QuoteMeta(who.ClientID))
	}
	replacer := strings.NewReplacer(names...)
	compiled := &topicPermission{TopicPermission: p, levels: [3]bool{Write: hasLevels(p.Write), Read: hasLevels(p.Read)}}
	var err error
	if compiled.write, err = compileAccess(replacer.Replace(p.Write)); err == nil {
		compiled.read, err = compileAccess(replacer.Replace(p.Read))
	}
	if err != nil {
		return nil, fmt.Errorf("topics of user %q in exchange %q in virtual host %q: %w", p.User, p.Exchange, p.VHost, err)
	}
	return compiled, nil
}

// forSubject returns the permission with the client's name in it. A name that makes the pattern invalid,
// as one may within a class, is permitted nothing.
func (p *topicPermission) forSubject(who Subject) *topicPermission {
	if p == nil || who.ClientID == "" || !strings.Contains(p.Write, clientID) && !strings.Contains(p.Read, clientID) {
		return p
	}
	compiled, err := p.compileFor(who)
	if err != nil {
		return &topicPermission{TopicPermission: p.TopicPermission}
	}
	return compiled
}

// CheckTopic refuses a routing key that the subject may not write or read in a topic exchange. Where no
// topic permission is set, there is no restriction. Errors are *refusal.Error.
func (s *State) CheckTopic(who Subject, o Operation, exchange, key string) error {
	return s.topicPermission(who.User, who.VHost, exchange).forSubject(who).check(who, o, exchange, key)
}

// allows reports whether a routing key is permitted; no topic permission permits everything.
func (p *topicPermission) allows(o Operation, key string) (bool, error) {
	if p == nil {
		return true, nil
	}
	var topics *pattern.Pattern
	switch o {
	case Write:
		topics = p.write
	case Read:
		topics = p.read
	}
	if topics == nil {
		return false, nil
	}
	return topics.Test(key)
}

// allowsTo asks who decides about somebody.
func (p *topicPermission) allowsTo(who Subject, o Operation, exchange, key string) (bool, error) {
	switch {
	case who.ClientID == "":
	case p == nil || !p.levels[o%3]:
		key = asKey.Replace(key)
	case !who.fitsLevels([3]string{Write: p.Write, Read: p.Read}[o%3]):
		return false, nil
	default:
		key = asLevels(key)
	}
	if who.Authority != nil {
		return who.Authority.AllowsTopic(who.VHost, o, exchange, key), nil
	}
	return p.allows(o, key)
}

func (p *topicPermission) check(who Subject, o Operation, exchange, key string) error {
	allowed, err := p.allowsTo(who, o, exchange, key)
	if allowed {
		return nil
	}
	return refusal.Errorf(refusal.Forbidden, "%s%s access to topic '%s' in exchange '%s' in vhost '%s' refused for user '%s'",
		timeoutPrefix(err), o, asKey.Replace(key), exchange, who.VHost, who.User)
}
