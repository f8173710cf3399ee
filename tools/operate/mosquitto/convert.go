package mosquitto

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/sys/certfile"
)

// Source holds Mosquitto's files.
type Source struct {
	Passwords []byte
	ACL       []byte // if nil, every user may use every topic
	VHost     string // the virtual host in which the users get permissions

	// Config is optional. It decides whether anonymous clients are admitted; without it they are if the ACL has lines for them.
	Config *Config
	// AnonymousUser admits anonymous clients in any case, and names their user.
	AnonymousUser string
	// Check returns what the broker would refuse or skip in a definitions file and a configuration file. If it is nil, nothing is checked.
	Check func(definitions, settings []byte) []error
}

// Result holds the converted files.
type Result struct {
	Definitions []byte   // JSON
	Settings    []byte   // a configuration file; nil without [Source.Config]
	Notes       []string // what was not converted, and what the operator must still do
}

// definitions is the part of a definitions file that Migrate writes.
type definitions struct {
	VHosts      []vhost           `json:"vhosts"`
	Users       []user            `json:"users"`
	Permissions []permission      `json:"permissions"`
	Topics      []topicPermission `json:"topic_permissions"`
	Policies    []policy          `json:"policies,omitempty"`
	Parameters  []parameter       `json:"parameters,omitempty"`
}

type vhost struct {
	Name string `json:"name"`
}

type user struct {
	Name    string   `json:"name"`
	Hash    string   `json:"password_hash"`
	Hashing string   `json:"hashing_algorithm"`
	Tags    []string `json:"tags"`
}

type permission struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

type topicPermission struct {
	User     string `json:"user"`
	VHost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// Every user gets the same permission. The broker recognises its text, and lets such a user do nothing outside MQTT but publish.
const (
	topicExchange = "amq.topic"
	configurable  = `^(mqtt-[a-z]+-.*)$` // the queues of sessions and shared subscriptions
	usable        = `^(amq\.topic|mqtt-[a-z]+-.*)$`
)

// maxVHostName is the broker's limit, in bytes.
const maxVHostName = 255

// conversion is the state of one call of Migrate.
type conversion struct {
	Source
	hashes    map[string]string // by user
	rules     *acl
	anonymous string // the user of anonymous clients; empty if they are refused
	notes     []string
	faults    []error

	sessionLimits map[string]any // by policy key
}

func (c *conversion) notef(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

func (c *conversion) faultf(o option, format string, args ...any) {
	c.faults = append(c.faults, fmt.Errorf("%s: "+format, append([]any{o.where}, args...)...))
}

// Migrate converts Mosquitto's files. Its error names all lines that cannot be converted.
func Migrate(s Source) (result Result, err error) {
	c := &conversion{Source: s}
	var passwordErr, aclErr, vhostErr error
	c.hashes, passwordErr = parsePasswords(s.Passwords)
	c.rules, aclErr = parseACL(s.ACL)
	if s.VHost == "" || len(s.VHost) > maxVHostName || !isText(s.VHost) {
		vhostErr = fmt.Errorf("the name of the virtual host must be text of 1 to %d bytes", maxVHostName)
	}
	if err := errors.Join(passwordErr, aclErr, vhostErr); err != nil {
		return result, err
	}
	if err := c.addAnonymousUser(); err != nil {
		return result, err
	}
	if s.Config != nil {
		c.readSessionLimits()
		result.Settings = c.settingsFile()
	}
	c.addUsersOfACL()
	result.Definitions, err = json.MarshalIndent(c.definitions(), "", "  ")
	if err = errors.Join(append(c.faults, err)...); err != nil {
		return Result{}, err
	}
	if faults, _ := c.check(result.Definitions, result.Settings); len(faults) > 0 {
		return Result{}, fmt.Errorf("the broker would not accept the result: %w", errors.Join(faults...))
	}
	result.Notes = c.notes
	return result, nil
}

// check asks the broker's code about two files. It returns a fault in a bridge's certificate files separately, because the definitions load
// despite that, and the files may be on another machine.
func (c *conversion) check(definitions, settings []byte) (faults []error, ofFiles error) {
	if c.Check == nil {
		return nil, nil
	}
	for _, fault := range c.Check(definitions, settings) {
		if _, isOfFile := errors.AsType[*certfile.UnusableError](fault); isOfFile {
			ofFiles = fault
		} else {
			faults = append(faults, fault)
		}
	}
	return faults, ofFiles
}

// addUsersOfACL adds the users that only the ACL names, and notes what the operator must still do for any user.
func (c *conversion) addUsersOfACL() {
	var passwordless, monitors []string
	for _, name := range slices.Sorted(maps.Keys(c.rules.users)) {
		if c.hashes[name] += ""; c.hashes[name] == "" {
			passwordless = append(passwordless, name)
		}
		if slices.ContainsFunc(c.rules.users[name].read, func(filter string) bool { return strings.HasPrefix(filter, "topic:$SYS/") }) {
			monitors = append(monitors, name)
		}
	}
	if len(passwordless) > 0 {
		c.notef("users in the ACL but not in the password file can only log in with a client certificate: %s", listNames(passwordless))
	}
	if _, listed := c.hashes[guest]; listed && c.anonymous != guest {
		c.notef(`user "guest" can only connect from localhost, unless you set loopback-users = none`)
	}
	if len(monitors) > 0 && c.Config == nil {
		c.notef("reading $SYS also needs the tag monitoring; set it with 'millrace user tags' for %s", listNames(monitors))
	}
}

func listNames(names []string) string {
	const most = 10
	var quoted []string
	for _, name := range names[:min(len(names), most)] {
		quoted = append(quoted, strconv.Quote(name))
	}
	if len(names) > most {
		quoted = append(quoted, fmt.Sprintf("and %d more", len(names)-most))
	}
	return strings.Join(quoted, ", ")
}

func (c *conversion) definitions() definitions {
	all := definitions{VHosts: []vhost{{c.VHost}}, Users: []user{}, Permissions: []permission{}, Topics: []topicPermission{}}
	for _, name := range slices.Sorted(maps.Keys(c.hashes)) {
		all.Users = append(all.Users, user{name, c.hashes[name], "mosquitto", []string{}})
		all.Permissions = append(all.Permissions, permission{name, c.VHost, configurable, usable, usable})
		if c.ACL != nil {
			write, read := c.rules.topicsOf(name, name == c.anonymous)
			all.Topics = append(all.Topics, topicPermission{name, c.VHost, topicExchange, write, read})
		}
	}
	if c.Config != nil {
		all.Policies, all.Parameters = c.policies(), c.bridges()
	}
	return all
}

func notText(s string) error {
	return fmt.Errorf("%q contains a control character or is not valid UTF-8", s)
}

// blanks are the characters that Mosquitto trims. Other spaces of Unicode are part of a name or topic.
const blanks = " \t\n\v\f\r"

// isText reports whether MQTT allows s in a name or topic. JSON would turn invalid UTF-8 into a different, valid name.
func isText(s string) bool { return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl) }

// lines yields the lines that are neither blank nor comments, with their numbers and without trailing blanks.
func lines(file []byte) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		number := 0
		for line := range bytes.Lines(file) {
			number++
			text := strings.TrimRight(string(line), blanks)
			if text != "" && text[0] != '#' && !yield(number, text) {
				return
			}
		}
	}
}
