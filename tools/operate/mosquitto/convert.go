package mosquitto

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Source holds Mosquitto's files.
type Source struct {
	Passwords []byte
	ACL       []byte // if nil, every user may use every topic
	VHost     string // the virtual host in which the users get permissions
}

// definitions is the part of a definitions file that Convert writes.
type definitions struct {
	VHosts      []vhost           `json:"vhosts"`
	Users       []user            `json:"users"`
	Permissions []permission      `json:"permissions"`
	Topics      []topicPermission `json:"topic_permissions"`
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

// Convert returns definitions as JSON. Its error names all lines that cannot be converted.
func Convert(s Source) ([]byte, error) {
	hashes, err := parsePasswords(s.Passwords)
	rules, aclErr := parseACL(s.ACL)
	if err := errors.Join(err, aclErr); err != nil {
		return nil, err
	}
	for name := range rules.users { // a user without a password may have a certificate
		hashes[name] += ""
	}
	all := definitions{VHosts: []vhost{{s.VHost}}, Users: []user{}, Permissions: []permission{}, Topics: []topicPermission{}}
	for _, name := range slices.Sorted(maps.Keys(hashes)) {
		all.Users = append(all.Users, user{name, hashes[name], "mosquitto", []string{}})
		all.Permissions = append(all.Permissions, permission{name, s.VHost, configurable, usable, usable})
		if s.ACL != nil {
			write, read := rules.topicsOf(name)
			all.Topics = append(all.Topics, topicPermission{name, s.VHost, topicExchange, write, read})
		}
	}
	return json.MarshalIndent(all, "", "  ")
}

// parsePasswords parses a password file, whose lines are USER:HASH.
func parsePasswords(file []byte) (hashes map[string]string, err error) {
	hashes = make(map[string]string)
	var faults []error
	for number, line := range lines(file) {
		name, hash, _ := strings.Cut(line, ":")
		name, hash = strings.Trim(name, blanks), strings.Trim(hash, blanks)
		switch {
		case name == "":
			faults = append(faults, fmt.Errorf("passwords, line %d: there is no user name", number))
		case !isText(name):
			faults = append(faults, fmt.Errorf("passwords, line %d: %q has a control character or is not UTF-8", number, name))
		case hashes[name] != "":
			faults = append(faults, fmt.Errorf("passwords, line %d: %s has a password already", number, name))
		case !strings.HasPrefix(hash, "$6$") && !strings.HasPrefix(hash, "$7$"):
			faults = append(faults, fmt.Errorf("passwords, line %d: the password of %s is not hashed; 'mosquitto_passwd -U FILE' does that", number, name))
		default:
			hashes[name] = hash
		}
	}
	return hashes, errors.Join(faults...)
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
