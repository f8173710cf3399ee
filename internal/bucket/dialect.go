package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// A dialect is a way to put an object so that the store refuses both a taken name and data that arrives damaged.
type dialect int32

// Check tries the dialects in this order. A store's address would not reveal its dialect behind a proxy, or after the store has changed.
const (
	standard      dialect = iota // If-None-Match and CRC-32C, which takes much less CPU time than MD5
	withMD5                      // If-None-Match and MD5, for stores that refuse CRC-32C, as Cloudflare R2 may
	google                       // Google's precondition and MD5; Cloud Storage ignores If-None-Match in a put
	unconditional                // a listing, and then a put with MD5, for Backblaze B2 and Garage
)

// findDialect makes Put use the first dialect that is proved to work.
func (s *s3) findDialect(ctx context.Context) (err error) {
	encrypts := len(s.config.encryptionHeaders()) > 0
	for d := standard; d <= unconditional; d++ {
		if d == google && encrypts { // that dialect would drop the headers
			continue
		}
		err = putTwice(ctx, s, func(ctx context.Context, name string, data []byte) error { return s.put(ctx, d, name, data) })
		switch {
		case err == nil && d == unconditional && !s.config.Unconditional:
			return errUnconditional
		case err == nil:
			s.dialect.Store(int32(d))
			return nil
		case ctx.Err() != nil, d != standard && mayPass(err): // an outage says nothing about a dialect, but R2 has answered a checksum with 500
			return err
		}
	}
	if errors.Is(err, errDenied) && !encrypts {
		return fmt.Errorf("%w; if the bucket's policy demands an encryption header, set --backup-sse", err)
	}
	return err
}

func (s *s3) put(ctx context.Context, d dialect, name string, data []byte) error {
	options := minio.PutObjectOptions{DisableContentSha256: true, UserMetadata: s.config.encryptionHeaders()}
	var contentMD5 string
	if d == standard {
		options.UserMetadata[minio.ChecksumCRC32C.Key()] = minio.ChecksumCRC32C.ChecksumBytes(data).Encoded()
	} else {
		sum := md5.Sum(data)
		contentMD5 = base64.StdEncoding.EncodeToString(sum[:])
	}
	switch d {
	case standard, withMD5:
		options.SetMatchETagExcept("*")
	case google:
		ctx = context.WithValue(ctx, forGoogle{}, true)
	case unconditional:
		if taken, err := s.lists(ctx, name); taken || err != nil {
			return cmp.Or(err, ErrExists)
		}
	}
	for attempt := 1; ; attempt++ {
		_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)), contentMD5, "", options)
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusPreconditionFailed, status == http.StatusNotModified:
			return ErrExists
		case status != http.StatusConflict || attempt == attempts:
			return s.explain(err)
		}
		// A conflict means that another request for this name was under way. That one may have failed, so the name may still be free.
		if err := sleep(ctx, time.Duration(attempt)*100*time.Millisecond); err != nil {
			return err
		}
	}
}
