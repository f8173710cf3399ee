package streamwire

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
)

// HeadSize is the size of a frame's length, key and version.
const HeadSize = 8

// Begin starts a frame. [End] must follow its fields.
func Begin(dst []byte, key Key, version uint16) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(key)<<16|uint64(version))
}

// End completes the frame that begins at dst[start].
func End(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// Append appends a frame of version 1. Each field is encoded by its type; an int is the length of an array.
func Append(dst []byte, key Key, fields ...any) []byte {
	return End(appendFields(Begin(dst, key, 1), fields...), len(dst))
}

func appendFields(dst []byte, fields ...any) []byte {
	for _, field := range fields {
		switch v := field.(type) {
		case uint8:
			dst = append(dst, v)
		case uint16:
			dst = binary.BigEndian.AppendUint16(dst, v)
		case Code:
			dst = binary.BigEndian.AppendUint16(dst, uint16(v))
		case uint32:
			dst = binary.BigEndian.AppendUint32(dst, v)
		case int:
			dst = binary.BigEndian.AppendUint32(dst, uint32(v))
		case uint64:
			dst = binary.BigEndian.AppendUint64(dst, v)
		case string:
			v = v[:min(len(v), math.MaxInt16)]
			dst = append(binary.BigEndian.AppendUint16(dst, uint16(len(v))), v...)
		case []byte:
			dst = append(appendFields(dst, len(v)), v...)
		case []string:
			dst = appendFields(dst, len(v))
			for _, text := range v {
				dst = appendFields(dst, text)
			}
		case map[string]string:
			dst = appendFields(dst, len(v))
			for _, key := range slices.Sorted(maps.Keys(v)) {
				dst = appendFields(dst, key, v[key])
			}
		case Start:
			if dst = appendFields(dst, v.Kind); v.Kind >= StartOffset {
				dst = appendFields(dst, v.Value)
			}
		case []any:
			dst = appendFields(dst, v...)
		default:
			panic(fmt.Sprintf("streamwire: no encoding for %T", field))
		}
	}
	return dst
}
