package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
)

// explain turns an error of the library into one that names the cause. It leaves out the store's own message, which may quote keys and tokens.
func (s *s3) explain(err error) error {
	if request, ok := errors.AsType[*url.Error](err); ok && !errors.Is(err, context.Canceled) {
		if u, err := url.Parse(request.URL); err == nil {
			return fmt.Errorf("cannot reach %s: %w", u.Host, networkCause(request))
		}
	}
	reply, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok || reply.StatusCode == 0 {
		return err
	}
	switch reply.Code {
	case "NoSuchKey":
		return ErrNotFound
	case "NoSuchBucket":
		return fmt.Errorf("bucket %q does not exist at %s", s.bucket, s.client.EndpointURL().Host)
	case "InvalidAccessKeyId":
		return errors.New("wrong credentials: the store does not know the access key (AWS_ACCESS_KEY_ID)")
	case "SignatureDoesNotMatch":
		return errors.New("wrong credentials: the secret key (AWS_SECRET_ACCESS_KEY) does not match the access key")
	case "ExpiredToken", "InvalidToken":
		return errors.New("wrong credentials: the session token (AWS_SESSION_TOKEN) is invalid or has expired")
	case "AccessDenied":
		return errors.New("access denied: check the credentials, and that they may list the bucket and get, put and delete its objects")
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "IllegalLocationConstraintException":
		return fmt.Errorf("wrong region: set AWS_REGION to %.40s", cmp.Or(reply.Region, "the bucket's region"))
	case "RequestTimeTooSkewed":
		return errors.New("this machine's clock differs too much from the store's")
	case "InvalidObjectState":
		return errors.New("the object is archived: restore it from its storage class first")
	}
	return fmt.Errorf("the store answered %d %s, with code %.60q", reply.StatusCode, http.StatusText(reply.StatusCode), reply.Code)
}

// networkCause leaves out the local port and the URL, so that a lasting fault keeps the same message.
func networkCause(request *url.Error) error {
	if operation, ok := errors.AsType[*net.OpError](request); ok {
		return operation.Err
	}
	if strings.HasPrefix(request.Err.Error(), "Connection closed") { // the library has no value for this error
		return errors.New("the connection was closed without a reply")
	}
	return request.Err
}
