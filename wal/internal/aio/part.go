package aio

// MaxParts is the most parts of one Read.
const MaxParts = 128

// Part is a range of a file. Its offset, length and address must be multiples of the disk's sector size.
type Part struct {
	Path   string
	Offset int64
	Into   []byte
}
