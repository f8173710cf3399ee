package bucket

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
)

var (
	errDenied    = errors.New("access denied: check the credentials, and that they may list the bucket and get, put and delete its objects")
	errUnordered = errors.New("the store does not list its objects in order, so it cannot hold a backup")
)

// explain turns an error of the library into one that names the cause. It leaves out the store's own message, which may quote keys and tokens.
func (s *s3) explain(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		if u, err := url.Parse(request.URL); err == nil {
			return outage{fmt.Errorf("cannot reach %s: %w", u.Host, networkCause(request))}
		}
	}
	reply, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok || reply.StatusCode == 0 {
		if errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, new(*xml.SyntaxError)) || errors.As(err, new(*net.OpError)) {
			return outage{fmt.Errorf("the reply broke off: %w", err)}
		}
		return err
	}
	switch reply.Code {
	case "NoSuchKey":
		return ErrNotFound
	case "NoSuchBucket":
		return outage{fmt.Errorf("bucket %q does not exist at %s", s.bucket, s.client.EndpointURL().Host)} // or a proxy has lost its route
	case "InvalidAccessKeyId":
		return fmt.Errorf("wrong credentials: the store does not know the access key (%s)", s.keys.origin("AWS_ACCESS_KEY_ID"))
	case "SignatureDoesNotMatch":
		return fmt.Errorf("wrong credentials: the secret key (%s) does not match the access key", s.keys.origin("AWS_SECRET_ACCESS_KEY"))
	case "ExpiredToken", "InvalidToken":
		return fmt.Errorf("wrong credentials: the session token (%s) is invalid or has expired", s.keys.origin("AWS_SESSION_TOKEN"))
	case "AccessDenied":
		return errDenied
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "IllegalLocationConstraintException":
		return fmt.Errorf("wrong region: set AWS_REGION to %.40s", cmp.Or(reply.Region, "the bucket's region"))
	case "RequestTimeTooSkewed":
		return errors.New("this machine's clock differs too much from the store's")
	case "InvalidObjectState":
		return ErrArchived
	}
	status := reply.StatusCode
	err = fmt.Errorf("the store answered %d %s, with code %.60q", status, http.StatusText(status), reply.Code)
	if status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || reply.Code == "RequestTimeout" ||
		status >= http.StatusInternalServerError && status != http.StatusNotImplemented {
		return busy{err}
	}
	return err
}

// networkCause leaves out the local port and the URL, so that a lasting fault keeps the same message.
func networkCause(request *url.Error) error {
	if operation, ok := errors.AsType[*net.OpError](request); ok {
		return operation.Err
	}
	if closedWithoutReply(request.Err) {
		return errors.New("the connection was closed without a reply")
	}
	if errors.As(request, new(*tls.CertificateVerificationError)) && !errors.As(request, new(x509.HostnameError)) { // macOS's errors may have no type
		return fmt.Errorf("%w; for a private CA, set AWS_CA_BUNDLE to the file with its certificate", request.Err)
	}
	return request.Err
}

// closedWithoutReply recognizes the error that minio puts in place of io.EOF. It has only a text.
func closedWithoutReply(err error) bool { return strings.HasPrefix(err.Error(), "Connection closed") }
