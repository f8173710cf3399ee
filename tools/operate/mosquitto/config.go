package mosquitto

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Config is a parsed mosquitto.conf, with the files that it includes.
type Config struct {
	// PasswordFile and ACLFile are the paths that the configuration names, or empty.
	PasswordFile, ACLFile string

	global    options
	listeners []*listener // the first is the default listener, which has the options before any listener line
	bridges   []*bridge
	faults    []error
}

// option is the value of one line, and where that line is.
type option struct{ value, where string }

type options map[string]option

func (o options) isTrue(key string) bool  { return o[key].isTrue() }
func (o options) isFalse(key string) bool { return o[key].word() == "false" || o[key].word() == "0" }

func (o option) isTrue() bool { return o.word() == "true" || o.word() == "1" }

// word returns the first word, which is all that Mosquitto reads of a flag, a number or a choice.
func (o option) word() string {
	word, _, _ := strings.Cut(o.value, " ")
	return word
}

// listener is a listener line with the options that follow it.
type listener struct {
	port, host string
	options
}

// listenerKeys are the options that belong to a listener. securityKeys do too, if per_listener_settings is true.
var (
	listenerKeys = strings.Fields(`protocol certfile keyfile cafile capath crlfile require_certificate use_identity_as_username
		use_subject_as_username use_username_as_clientid psk_hint bind_interface mount_point max_connections max_qos max_topic_alias http_dir
		tls_version ciphers socket_domain`)
	securityKeys = strings.Fields(`allow_anonymous password_file acl_file`)
	bridgeKeys   = strings.Fields(`address addresses topic cleansession local_cleansession idle_timeout keepalive_interval local_clientid
		local_username local_password notifications notifications_local_only notification_topic remote_clientid remote_username
		remote_password clientid username password restart_timeout round_robin start_type threshold try_private`)
)

// maxIncludeDepth stops an include_dir that includes itself.
const maxIncludeDepth = 8

// ReadConfig reads a mosquitto.conf and its include_dir folders. Its error names all lines that cannot be converted.
func ReadConfig(path string) (*Config, error) {
	c := &Config{global: options{}, listeners: []*listener{{options: options{}}}}
	if err := c.read(path, nil); err != nil {
		return nil, err
	}
	c.PasswordFile, c.ACLFile = c.securityFile("password_file"), c.securityFile("acl_file")
	return c, errors.Join(c.faults...)
}

// read reads one file. within lists the files that include it.
func (c *Config) read(path string, within []string) error {
	if slices.Contains(within, path) || len(within) > maxIncludeDepth {
		return fmt.Errorf("%s includes itself", path)
	}
	file, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for number, line := range lines(file) {
		key, value, _ := strings.Cut(strings.TrimLeft(line, blanks), " ")
		o := option{strings.Trim(value, blanks), fmt.Sprintf("%s, line %d", path, number)}
		if key != "include_dir" {
			c.set(key, o)
			continue
		}
		entries, err := os.ReadDir(o.value)
		if err != nil {
			return fmt.Errorf("%s: %w", o.where, err)
		}
		slices.SortStableFunc(entries, func(a, b os.DirEntry) int { return cmp.Compare(strings.ToLower(a.Name()), strings.ToLower(b.Name())) })
		for _, entry := range entries {
			if !strings.HasSuffix(entry.Name(), ".conf") {
				continue
			}
			if err := c.read(filepath.Join(o.value, entry.Name()), append(within, path)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Config) set(key string, o option) {
	ofBridge := slices.Contains(bridgeKeys, key) || strings.HasPrefix(key, "bridge_")
	first, last := c.listeners[0], c.listeners[len(c.listeners)-1]
	switch {
	case key[0] == '#', ofBridge && len(c.bridges) == 0:
	case key == "topic":
		b := c.bridges[len(c.bridges)-1]
		b.topics = append(b.topics, o)
	case ofBridge:
		c.bridges[len(c.bridges)-1].options[key] = o
	case key == "listener":
		port, host, _ := strings.Cut(o.value, " ")
		c.listeners = append(c.listeners, &listener{port, strings.Trim(host, blanks), options{key: o}})
	case key == "port":
		first.port, first.options["listener"] = o.value, o
	case key == "bind_address":
		first.port, first.host, first.options["listener"] = cmp.Or(first.port, "1883"), o.value, o
	case key == "connection":
		c.bridges = append(c.bridges, &bridge{name: o.word(), options: options{}})
	case key == "mount_point":
		c.faults = append(c.faults, fmt.Errorf("%s: mount_point is not supported; use a virtual host for each group of clients", o.where))
	case key == "plugin" || key == "auth_plugin" || key == "global_plugin":
		c.faults = append(c.faults, fmt.Errorf("%s: the users and rules of a plugin cannot be converted; remove this line from a copy of the file", o.where))
	case slices.Contains(listenerKeys, key), slices.Contains(securityKeys, key) && c.global.isTrue("per_listener_settings"):
		last.options[key] = o
	default:
		c.global[key] = o
	}
}

// active returns the listeners that Mosquitto opens for MQTT. Without a listener line, that is one on localhost.
func (c *Config) active() []*listener {
	first := *c.listeners[0]
	all := append([]*listener{&first}, c.listeners[1:]...)
	switch {
	case c.isLocalOnly():
		first.port, first.host = "1883", "127.0.0.1"
	case first.port != "":
	case slices.ContainsFunc(listenerKeys, first.opensPort):
		first.port = "1883"
	default:
		all = all[1:]
	}
	return slices.DeleteFunc(all, (*listener).servesAPI)
}

// servesAPI reports whether the listener is for the HTTP API and the dashboard of Mosquitto 2.1.
func (l *listener) servesAPI() bool { return l.options["protocol"].word() == "http_api" }

// opensPort reports whether an option before the first listener line makes Mosquitto 2.0 open a listener of its own. One that repeats
// its default does not.
func (l *listener) opensPort(key string) bool {
	o, set := l.options[key]
	switch key {
	case "bind_interface", "max_topic_alias", "http_dir", "tls_version":
		return false
	case "protocol":
		return set && o.word() != "mqtt"
	case "max_connections":
		return set && !strings.HasPrefix(o.value, "-")
	case "max_qos":
		return set && o.word() != "2"
	}
	return set && !l.isFalse(key)
}

func (c *Config) isLocalOnly() bool { return len(c.listeners) == 1 && c.listeners[0].port == "" }

// security returns the value of one of the securityKeys for a listener.
func (c *Config) security(l *listener, key string) option {
	return cmp.Or(l.options[key], c.global[key])
}

// securityFile returns the file that a security option names. The broker has one set of users for all ports.
func (c *Config) securityFile(key string) (path string) {
	for _, l := range c.active() {
		if o := c.security(l, key); path != "" && o.value != "" && o.value != path {
			c.faults = append(c.faults, fmt.Errorf("%s: listeners have different values of %s; merge the files, or convert each to its own virtual host", o.where, key))
		} else {
			path = cmp.Or(path, o.value)
		}
	}
	return path
}

// anonymousListeners counts the listeners that admit clients without a user name.
func (c *Config) anonymousListeners() (n int) {
	for _, l := range c.active() {
		if o := c.security(l, "allow_anonymous"); o.isTrue() || o.value == "" && c.isLocalOnly() {
			n++
		}
	}
	return n
}

// allowsAnonymous reports whether all listeners admit clients without a user name. The broker has one setting for all ports.
func (c *Config) allowsAnonymous() bool { return c.anonymousListeners() == len(c.active()) }

// number returns the value of a numeric option.
func (o option) number() (int64, error) {
	n, err := strconv.ParseInt(o.word(), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %.50q is not a number", o.where, o.value)
	}
	return n, nil
}
