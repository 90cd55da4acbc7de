// The resources that a server has used, from /proc.
package servers

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Usage counts from the start of the process.
type Usage struct {
	CPU                  time.Duration
	ResidentMiB, PeakMiB float64
}

// Usage reads the figures of the process that runs now.
func (s *Server) Usage() (Usage, error) {
	var errs []error
	// number parses a word of a file, counted from the end of the first occurrence of a text.
	number := func(file, after string, word int) float64 {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", s.Pid(), file))
		_, rest, _ := strings.Cut(string(text), after)
		words := strings.Fields(rest)
		if err != nil || len(words) <= word {
			errs = append(errs, err, fmt.Errorf("%s of %s lacks %q", file, s.Kind, after))
			return 0
		}
		value, err := strconv.ParseFloat(words[word], 64)
		errs = append(errs, err)
		return value
	}
	const tick, userTime, systemTime = 10 * time.Millisecond, 11, 12
	usage := Usage{
		CPU:         time.Duration(number("stat", ") ", userTime)+number("stat", ") ", systemTime)) * tick,
		ResidentMiB: number("status", "VmRSS:", 0) / 1024,
		PeakMiB:     number("status", "VmHWM:", 0) / 1024,
	}
	return usage, errors.Join(errs...)
}
