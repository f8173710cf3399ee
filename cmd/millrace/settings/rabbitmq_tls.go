package settings

import (
	"errors"
	"slices"
	"strconv"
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
	if f.allowsOnlyTLS13(section) {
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

// allowsOnlyTLS13 reports whether a list of versions has only that one.
func (f file) allowsOnlyTLS13(list string) bool {
	versions := f.withKeys(list + ".*")
	return len(versions) > 0 && !slices.ContainsFunc(versions, func(l line) bool { return !strings.EqualFold(l.value, "tlsv1.3") })
}

func isOfServerTLS(l line, name string) bool {
	section, _, _ := strings.Cut(strings.ToLower(l.key), "."+name)
	return slices.Contains(strings.Fields(serverTLS), section)
}

// ciphers lists the cipher suites that every section with such a list allows, since all ports share the setting.
func ciphers(l line, f file) (string, error) {
	if !isOfServerTLS(l, "ciphers") {
		return "", errNextRow
	}
	var common []string
	for name := range strings.FieldsSeq(serverTLS) {
		switch listed := section(f.withKeys(name + ".ciphers.*")).values(); {
		case len(listed) == 0:
		case common == nil:
			common = listed
		default:
			common = slices.DeleteFunc(common, func(suite string) bool { return !slices.Contains(listed, suite) })
		}
	}
	if len(common) == 0 {
		return "", errors.New("all TLS ports use the same cipher suites, but their lists have none in common")
	}
	return strings.Join(common, ","), nil
}

// depth finds the lowest depth of the sections that verify clients.
func depth(l line, f file) (string, error) {
	if !isOfServerTLS(l, "depth") {
		return "", errNextRow
	}
	if _, ok := integer(l.value); !ok {
		return "", errNotAllowed(l.value, "a whole number")
	}
	var depths []int64
	for name := range strings.FieldsSeq(serverTLS) {
		if n, ok := integer(f.last(name + ".depth")); ok && f.is(name+".verify", "verify_peer") {
			depths = append(depths, n)
		}
	}
	if len(depths) == 0 {
		return "", ignore("")
	}
	return strconv.FormatInt(slices.Min(depths), 10), nil
}
