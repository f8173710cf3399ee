package settings

import (
	"slices"
	"strings"
)

// verification makes one word of the keys verify and fail_if_no_peer_cert.
func verification(l line, f file) (string, error) {
	section, name := splitKey(l.key)
	if _, ok := boolean(l.value); name != "verify" && !ok {
		return "", errNotAllowed(l.value, "true or false")
	}
	if name == "verify" && !f.is(l.key, "verify_peer") && !f.is(l.key, "verify_none") {
		return "", errNotAllowed(l.value, "verify_peer or verify_none")
	}
	switch {
	case !f.is(section+".verify", "verify_peer"):
		return "none", nil
	case f.isOn(section + ".fail_if_no_peer_cert"):
		return "require", nil
	}
	return "peer", nil
}

// minVersion finds the oldest of the listed TLS versions that Millrace supports.
func minVersion(l line, f file) (string, error) {
	section, _ := splitKey(l.key)
	if !slices.ContainsFunc(f.withKeys(section+".*"), func(other line) bool { return !strings.EqualFold(other.value, "tlsv1.3") }) {
		return "1.3", nil
	}
	if version := strings.ToLower(l.value); version != "tlsv1.2" && version != "tlsv1.3" {
		return "", ignore("only TLS 1.2 and 1.3 are supported")
	}
	return "", ignore("")
}

// sharedFile makes a plugin's certificate file that of all ports, unless a section that takes precedence has another.
func sharedFile(l line, f file) (string, error) {
	_, name := splitKey(l.key)
	for _, section := range []string{"ssl_options", "web_mqtt.ssl", "web_stomp.ssl"} {
		if other := f.last(section + "." + name); other == l.value {
			break
		} else if other != "" {
			return "", errNextRow
		}
	}
	return l.value, nil
}

// certificateField reads the name of a certificate's field.
func certificateField(l line, f file) (string, error) {
	if strings.EqualFold(l.value, "subject_alt_name") {
		return "subject_alternative_name", nil
	}
	return lowerCase(l, f)
}

// ifLoginBySAN skips the settings for alternative names unless these are used.
func ifLoginBySAN(l line, f file) (string, error) {
	if !strings.HasPrefix(strings.ToLower(f.last("ssl_cert_login_from")), "subject_alt") {
		return "", ignore("ssl_cert_login_from is not subject_alternative_name")
	}
	return lowerCase(l, f)
}
