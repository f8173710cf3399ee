package bucket

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// forGoogle is a context key. It makes the transport rewrite a put with googlePut.
type forGoogle struct{}

// googlePut returns a copy of a put that Google Cloud Storage accepts only if the name is free.
//
// Cloud Storage refuses a request that has both x-amz and x-goog headers, and Amazon's signature needs the former. So the copy has
// Google's own V4 signature, which the library lacks: https://cloud.google.com/storage/docs/authentication/signatures.
func googlePut(original *http.Request, keys credentials.Value, now time.Time) *http.Request {
	const algorithm, payload = "GOOG4-HMAC-SHA256", "UNSIGNED-PAYLOAD"
	stamp := now.UTC().Format("20060102T150405Z")
	r := original.Clone(original.Context())
	r.Host, r.Header = r.URL.Host, http.Header{"User-Agent": r.Header["User-Agent"]}
	var names []string
	var lines strings.Builder
	for _, header := range [][2]string{ // sorted by name
		{"content-md5", original.Header.Get("Content-Md5")},
		{"content-type", original.Header.Get("Content-Type")},
		{"host", r.Host},
		{"x-goog-content-sha256", payload},
		{"x-goog-date", stamp},
		{"x-goog-if-generation-match", "0"},
	} {
		r.Header.Set(header[0], header[1])
		names = append(names, header[0])
		fmt.Fprintf(&lines, "%s:%s\n", header[0], header[1])
	}
	signed, scope := strings.Join(names, ";"), stamp[:8]+"/auto/storage/goog4_request"
	canonical := strings.Join([]string{r.Method, s3utils.EncodePath(r.URL.Path), "", lines.String(), signed, payload}, "\n")
	text := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, stamp, scope, sha256.Sum256([]byte(canonical)))
	signature := []byte("GOOG4" + keys.SecretAccessKey)
	for _, part := range append(strings.Split(scope, "/"), text) { // the scope's parts derive the signing key
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(part))
		signature = mac.Sum(nil)
	}
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", algorithm, keys.AccessKeyID, scope, signed, signature))
	return r
}
