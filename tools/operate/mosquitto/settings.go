package mosquitto

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/tools/command"
)

// settings builds the broker's configuration file from mosquitto.conf.
type settings struct {
	*conversion
	values map[string]string
}

// defaults are the settings for Mosquitto's defaults. Rare checkpoints spare an SD card; Mosquitto saves every 30 minutes.
var defaults = map[string]string{
	"listen": "none", "http": "none", "metrics": "none", // the commands use the data folder's control socket
	"mqtt": "none", "mqtt-unauthorized": "drop", "mqtt-open-subscriptions": "true", "mqtt-skip-offline-qos0": "true",
	"mqtt-plain-user-names": "true", "mqtt-prefetch": "20", "mqtt-overlap-copies": "5.0", "checkpoint-every": "1m",
}

// alike has the options that restrict clients, each with the value that restricts nothing. Any other value stops the conversion.
var alike = map[string]string{
	"allow_zero_length_clientid": "true", "retain_available": "true", "max_qos": "2", "use_username_as_clientid": "false",
	"check_retain_source": "false",
}

// harmless has the options that neither restrict, protect nor join, each with its default. Another value gets a note.
var harmless = map[string]string{
	"auto_id_prefix": "auto-", "max_inflight_bytes": "0", "dhparamfile": "", "http_dir": "", "websockets_headers_size": "", "retry_interval": "", "store_clean_interval": "",
}

// limits are the numeric options that have a setting. A value is clamped to the range of the setting.
var limits = []struct {
	key, setting, unit string
	least, most        int64
	zero               string // the setting for the value 0; empty keeps the default
}{
	{"max_inflight_messages", "mqtt-prefetch", "", 1, math.MaxUint16, "65535"},
	{"max_keepalive", "mqtt-max-keep-alive", "s", 1, math.MaxUint16, ""},
	{"max_topic_alias", "mqtt-topic-aliases", "", 1, math.MaxUint16, "0"},
	{"sys_interval", "mqtt-sys-interval", "s", 1, math.MaxUint16, "0s"},
	{"max_connections", "mqtt-max-connections", "", 1, math.MaxInt32, ""},
	{"memory_limit", "memory-limit", "", 64 << 20, 1 << 50, ""},
	{"message_size_limit", "max-message-size", "", 1 << 10, 256 << 20, ""},
	{"max_packet_size", "max-message-size", "", 1 << 10, 256 << 20, ""},
}

// convertedKeys are the options that are converted elsewhere, or that mean nothing to the broker.
var convertedKeys = strings.Fields(`listener protocol certfile keyfile cafile capath require_certificate use_identity_as_username
	use_subject_as_username psk_hint bind_interface allow_anonymous password_file acl_file per_listener_settings persistent_client_expiration
	persistence persistence_file persistence_location autosave_interval autosave_on_changes pid_file user set_tcp_nodelay
	connection_messages log_dest log_type log_facility log_timestamp log_timestamp_format websockets_log_level queue_qos0_messages tls_version
	ciphers max_queued_messages max_queued_bytes allow_duplicate_messages upgrade_outgoing_qos socket_domain`)

// advice explains options that have no setting.
var advice = map[string]string{
	"crlfile":                  "delete the users of revoked certificates instead",
	"use_username_as_clientid": "write %u for %c in the ACL instead",
	"psk_file":                 "TLS with pre-shared keys is not supported",
}

// settingsFile returns a configuration file that makes the broker behave like Mosquitto.
func (c *conversion) settingsFile() []byte {
	s := &settings{conversion: c, values: maps.Clone(defaults)}
	s.addDelivery()
	s.addListeners()
	s.addLogins()
	s.addLimits()
	s.addExpiry()
	s.checkTheRest()
	file := []byte("# Converted from mosquitto.conf by 'millrace definitions mosquitto'.\n")
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		value := s.values[key]
		if !isText(value) || strings.Contains(value, "'") {
			s.faults = append(s.faults, fmt.Errorf("%s: %q has a character that a configuration file cannot hold", key, value))
		} else if !plainValue.MatchString(value) {
			value = "'" + value + "'"
		}
		file = fmt.Appendf(file, "%s = %s\n", key, value)
	}
	return file
}

var (
	plainValue = regexp.MustCompile(`^[-\w./:,\[\]]+$`)
	cipherList = regexp.MustCompile(`^\w+-[-\w]+(:\w+[-_][-\w]+)*$`)
	hostName   = regexp.MustCompile(`^\w[-\w.]*$`)
)

// portSettings has, by protocol, the settings for its ports without and with TLS.
var portSettings = map[string][2]string{"mqtt": {"mqtt", "mqtt-tls"}, "websockets": {"mqtt-ws", "mqtt-wss"}}

// addDelivery converts the options that decide which messages a subscriber gets.
func (s *settings) addDelivery() {
	global := s.Config.global
	if global.isTrue("queue_qos0_messages") {
		delete(s.values, "mqtt-skip-offline-qos0")
	}
	if global.isTrue("allow_duplicate_messages") {
		s.values["mqtt-overlap-copies"] = "all"
	}
	if global.isTrue("upgrade_outgoing_qos") {
		s.values["mqtt-upgrade-qos"] = "true"
	}
	if len(s.sessionLimits) > 0 {
		s.values["mqtt-skip-full-sessions"] = "true"
	}
}

// host returns the address that a listener binds, and whether Mosquitto opens it for only one version of IP.
func (s *settings) host(l *listener) (host string, singleStack bool) {
	domain := l.options["socket_domain"]
	all, known := map[string]string{"": "0.0.0.0", "ipv4": "0.0.0.0", "ipv6": "::"}[domain.word()]
	if !known {
		s.faultf(domain, "socket_domain must be ipv4 or ipv6")
	}
	if o, ok := l.options["bind_interface"]; ok {
		s.notef("%s: bind_interface is not converted, so the port is open on localhost only; enter the interface's address", o.where)
		return "127.0.0.1", false
	}
	if l.host == "" {
		return all, domain.value != ""
	}
	return l.host, net.ParseIP(l.host).IsUnspecified()
}

func (s *settings) addListeners() {
	for _, l := range s.Config.listeners {
		if l.servesAPI() {
			s.notef("%s: the listener for Mosquitto's HTTP API is not converted; for Millrace's console, set http", l.options["protocol"].where)
		}
	}
	addresses, seen := make(map[string][]string), make(map[string]bool)
	for _, l := range s.Config.active() {
		line, secure := l.options["listener"], l.options["certfile"].value != ""
		host, singleStack := s.host(l)
		protocol := l.options["protocol"]
		names, known := portSettings[cmp.Or(protocol.word(), "mqtt")]
		port, err := strconv.ParseUint(l.port, 10, 16)
		address := net.JoinHostPort(host, fmt.Sprint(port))
		_, notIP := netip.ParseAddr(host)
		switch {
		case err != nil:
			s.faultf(line, "%.50q is not a port", l.port)
		case !known:
			s.faultf(protocol, "the protocol %.50q is unknown; remove this listener from a copy of the file", protocol.word())
		case port == 0:
			s.notef("%s: the listener is not converted: Unix sockets are not supported", line.where)
		case l.options["psk_hint"].value != "" && !secure:
			s.faultf(l.options["psk_hint"], "%s; remove this listener from a copy of the file", advice["psk_file"])
		case notIP != nil && !hostName.MatchString(host) || strings.ContainsAny(host, ", "):
			s.faultf(line, "%.100q is not a host name or an IP address", host)
		case seen[address]:
			s.faultf(line, "another listener already uses %s", address)
		default:
			if ports := addresses["single-stack-ports"]; singleStack && !slices.Contains(ports, fmt.Sprint(port)) {
				addresses["single-stack-ports"] = append(ports, fmt.Sprint(port))
			}
			name := names[0]
			if secure {
				name = names[1]
				s.addTLS(l)
			}
			addresses[name], seen[address] = append(addresses[name], address), true
		}
	}
	for name, all := range addresses {
		s.values[name] = strings.Join(all, ",")
	}
}

// addTLS converts the TLS options of a listener. The broker has one set of them for all ports, so the strictest check applies.
func (s *settings) addTLS(l *listener) {
	file := func(key, setting string) {
		o := l.options[key]
		path, err := filepath.Abs(o.value)
		switch {
		case o.value == "" || err != nil:
			s.faultf(l.options["certfile"], "this listener also needs a %s", key)
		case s.values[setting] == "":
			s.values[setting] = path
		case s.values[setting] != path && key == "cafile":
			s.faultf(o, "all TLS ports trust one cafile, and an earlier listener has %q; merge the files if each port may admit all clients", s.values[setting])
		case s.values[setting] != path:
			s.notef("%s: %s is not converted: all TLS ports use %q", o.where, key, s.values[setting])
		}
	}
	earlier, required := s.values["tls-cert"] != "", s.values["tls-verify"] != ""
	file("certfile", "tls-cert")
	file("keyfile", "tls-key")
	if l.options["tls_version"].word() == "tlsv1.3" {
		s.values["tls-min-version"] = "1.3"
	}
	if o, ok := l.options["ciphers"]; ok {
		list := strings.ReplaceAll(o.value, ":", ",")
		if !cipherList.MatchString(o.value) || cmp.Or(s.values["tls-ciphers"], list) != list {
			s.faultf(o, "ciphers must name single suites, as 'openssl ciphers' prints them, and be the same on all listeners")
		}
		s.values["tls-ciphers"] = list
	}
	if earlier && required != l.isTrue("require_certificate") {
		s.notef("%s: only some TLS listeners require a client certificate; now all do", l.options["certfile"].where)
	}
	if !l.isTrue("require_certificate") {
		return
	}
	file("cafile", "tls-ca")
	s.values["tls-verify"] = "require"
	name := ""
	if l.isTrue("use_identity_as_username") {
		name = "common_name"
	} else if l.isTrue("use_subject_as_username") {
		name = "distinguished_name"
	}
	if required && s.values["tls-cert-name"] != name {
		s.faultf(l.options["require_certificate"], "all listeners that require a certificate must take the user name from the same place")
	} else if name != "" {
		s.values["mqtt-cert-login"], s.values["tls-cert-name"] = "true", name
	}
}

func (s *settings) addLogins() {
	s.values["mqtt-mosquitto-logins"] = "true"
	if s.VHost != "/" {
		s.values["mqtt-vhost"] = s.VHost
	}
	if s.anonymous != "" {
		s.values["mqtt-anonymous-user"] = s.anonymous
	} else {
		s.values["mqtt-no-anonymous"] = "true"
	}
	allowed := s.Config.anonymousListeners() > 0
	if allowed && s.anonymous == "" {
		s.notef("only some listeners allow anonymous clients, so none are admitted; --anonymous-user anonymous admits them on all ports")
	}
	if open := allowed && s.Config.PasswordFile == ""; open && s.anonymous != "" && s.ACL == nil {
		s.values["mqtt-admit-unknown-users"] = "true"
	} else if open {
		s.notef("without a password_file, Mosquitto accepts any user name; a client that sends one now needs a user with that name and password")
	}
	if s.values["mqtt-cert-login"] != "" {
		s.notef("each client certificate needs a user: add a line 'user NAME' to the ACL for those that it does not name, and convert again")
	}
}

// scopes returns the global options and those of each listener.
func (s *settings) scopes() []options {
	all := []options{s.Config.global}
	for _, l := range s.Config.active() {
		all = append(all, l.options)
	}
	return all
}

func (s *settings) addLimits() {
	lowest := map[string]int64{} // by setting, because several options may lead to one
	for _, limit := range limits {
		for _, scope := range s.scopes() {
			o, ok := scope[limit.key]
			if !ok {
				continue
			}
			switch n, err := o.number(); {
			case err != nil:
				s.faults = append(s.faults, err)
			case n > 0:
				if n < limit.least || n > limit.most {
					s.notef("%s: %s is changed: %s ranges from %d to %d", o.where, limit.key, limit.setting, limit.least, limit.most)
				}
				if limit.key == "message_size_limit" { // the broker's limit includes the topic and the properties
					n = min(n, limit.most) + 1<<10
				}
				n = min(n, cmp.Or(lowest[limit.setting], n))
				lowest[limit.setting] = n
				s.values[limit.setting] = fmt.Sprint(min(max(n, limit.least), limit.most), limit.unit)
			case limit.zero != "":
				s.values[limit.setting] = limit.zero
			}
		}
	}
}

// expiryHours has the units of persistent_client_expiration.
var expiryHours = map[string]uint64{"h": 1, "d": 24, "w": 7 * 24, "m": 30 * 24, "y": 365 * 24}

// addExpiry converts persistent_client_expiration. Without it, Mosquitto keeps sessions forever.
func (s *settings) addExpiry() {
	const forever = 100 * 365 * 24
	o, ok := s.Config.global["persistent_client_expiration"]
	if !ok {
		return
	}
	split := max(len(o.value)-1, 0)
	n, err := strconv.ParseUint(o.value[:split], 10, 32)
	if hours := n * expiryHours[o.value[split:]]; err != nil || hours == 0 {
		s.faultf(o, "%.50q is not a number followed by h, d, w, m or y", o.value)
	} else if hours < forever {
		s.values["mqtt-session-expiry"] = fmt.Sprint(hours, "h")
	}
}

// checkTheRest refuses every option that was not converted, unless it is harmless.
func (s *settings) checkTheRest() {
	converted := slices.Clone(convertedKeys)
	for _, limit := range limits {
		converted = append(converted, limit.key)
	}
	known := slices.Concat(converted, slices.Collect(maps.Keys(alike)), slices.Collect(maps.Keys(harmless)))
	for _, scope := range s.scopes() {
		for _, key := range slices.Sorted(maps.Keys(scope)) {
			o := scope[key]
			usual, isHarmless := harmless[key]
			switch usual = cmp.Or(usual, alike[key]); {
			case slices.Contains(converted, key), usual != "" && o.word() == usual, usual == "true" && o.isTrue(), usual == "false" && scope.isFalse(key):
			case isHarmless:
				s.notef("%s: %.100q is not converted: %s", o.where, key, cmp.Or(advice[key], "there is no such setting"))
			case usual != "" || advice[key] != "":
				s.faultf(o, "%s cannot be enforced: %s, and remove this line from a copy of the file", key, cmp.Or(advice[key], "decide whether you can do without it"))
			default:
				s.faultf(o, "%.100q is unknown or cannot be enforced%s", key, cmp.Or(command.Suggestion(key, known), "; remove this line from a copy of the file"))
			}
		}
	}
	if len(s.Config.active()) > 1 && s.values["mqtt-max-connections"] != "" {
		s.notef("the lowest max_connections now limits all MQTT ports together")
	}
	s.notef("unlike Mosquitto by default, Millrace keeps any number of QoS 1 and 2 messages for an offline client unless the file limits them, " +
		"keeps sessions and retained messages through a restart, sends a retained message whose publisher has lost access, and needs TLS 1.2")
}
