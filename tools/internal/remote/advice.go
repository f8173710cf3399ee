package remote

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// RequestFailed rewords the error of a request that got no HTTP response. It leaves out the URL, which may have a password.
func RequestFailed(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w; set SSL_CERT_FILE to the file with the CA's certificate", err)
	case strings.Contains(err.Error(), `malformed HTTP response "AMQP`): // net/http has no type for it
		return errors.New("the URL has the broker's AMQP port; use its management port, 15672 by default")
	}
	return err
}

// AccessRefused describes the status 401, for which the API gives RabbitMQ's reasons.
func AccessRefused(user, reason string) error {
	if reason == "Not management user" {
		reason += "; an administrator can give the tag management with 'millrace user tags'"
	}
	return fmt.Errorf("access refused for user %q: %s", user, reason)
}
