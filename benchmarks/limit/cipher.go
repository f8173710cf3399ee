package limit

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"runtime"
	"time"
)

// tlsRecordSize is the largest plaintext of a TLS record (RFC 8446, 5.1).
const tlsRecordSize = 16 << 10

// encryption seals and opens full TLS records with AES-128-GCM, which Go's TLS negotiates on processors with AES
// instructions. A broker does both to each byte that it receives and delivers over TLS.
func encryption(ctx context.Context, d time.Duration) (Result, error) {
	r := Result{Name: "AES-GCM", Note: "seals and opens records of 16 KiB with AES-128-GCM, as TLS does; no I/O"}
	block, err := aes.NewCipher(make([]byte, 16))
	if err != nil {
		return r, err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return r, err
	}
	nonce, header := make([]byte, aead.NonceSize()), make([]byte, 5)
	record := make([]byte, tlsRecordSize, tlsRecordSize+aead.Overhead())

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var records uint64
	start, before := time.Now(), threadCPU()
	for records == 0 || time.Since(start) < d && ctx.Err() == nil {
		binary.BigEndian.PutUint64(nonce[4:], records)
		sealed := aead.Seal(record[:0], nonce, record, header)
		if _, err := aead.Open(sealed[:0], nonce, sealed, header); err != nil {
			return r, err
		}
		records++
	}
	bytes := float64(records * tlsRecordSize)
	r.Bytes = bytes / time.Since(start).Seconds()
	r.KiBCPU = float64((threadCPU() - before).Nanoseconds()) / 1e3 / (bytes / 1024)
	return r, nil
}
