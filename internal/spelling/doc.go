// Package spelling computes the edit distance between two words. Callers use it to suggest a name for a misspelt one, and
// choose their own threshold.
//
//	spelling.Distance("auto-delte", "auto-delete") // 1
package spelling
