// The seed of every judge that draws what it asks. Ports, temporary names and keys do not follow from it.
package servers

import (
	"fmt"
	"os"
	"strconv"
)

// DefaultSeed is the default of each -seed flag: STERNPOST_TEST_SEED, else 1. A value that is no number ends the judge.
func DefaultSeed() uint64 {
	text := os.Getenv("STERNPOST_TEST_SEED")
	if text == "" {
		return 1
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		fmt.Fprintf(os.Stderr, "STERNPOST_TEST_SEED=%q: a seed is a whole number from 0 to 2^64-1\n", text)
		os.Exit(2)
	}
	return seed
}
