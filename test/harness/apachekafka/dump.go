package apachekafka

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// dumpExtensions lists the file extensions that DumpLogSegments can read.
var dumpExtensions = []string{".log", ".index", ".timeindex", ".txnindex", ".snapshot", ".checkpoint"}

// problemPattern matches the messages and exceptions that DumpLogSegments prints for invalid files.
var problemPattern = regexp.MustCompile(`Exception|invalid bytes at the end|Mismatches in|Non-consecutive ` +
	`offsets|Found timestamp mismatch|` +
	`Found out of order timestamp|indexed offset is not found|Ignoring unknown file|isvalid: false|isValid: ` +
	`false|[Cc]orrupt|UNKNOWN`)

// filesPerRun limits the length of the command line and the amount of output of one DumpLogSegments run.
const filesPerRun = 500

// Dump runs DumpLogSegments, with every applicable decoder and check, on all files of a data directory or metadata log
// directory. The node must be stopped. Dump returns the number of files read and the problems that the tool reported.
// Offset gaps are allowed in the topics listed in compacted.
func (i *Install) Dump(
	ctx context.Context, dir string, compacted ...string,
) (files int, complaints []string, err error) {
	data, offsets, metadata, indexes, err := dumpFiles(dir)
	if err != nil {
		return 0, nil, fmt.Errorf("list the data directory: %w", err)
	}
	if len(metadata) == 0 || len(data) == 0 && filepath.Dir(metadata[0]) != dir {
		return 0, nil, fmt.Errorf("%s contains no data", dir)
	}
	for _, pass := range []struct {
		files []string
		flags []string
	}{
		{data, []string{"--deep-iteration", "--print-data-log"}},
		{offsets, []string{"--deep-iteration", "--offsets-decoder"}},
		{metadata, []string{"--deep-iteration", "--cluster-metadata-decoder"}},
		{indexes, []string{"--index-sanity-check"}},
	} {
		for batch := range slices.Chunk(pass.files, filesPerRun) {
			complaints = append(complaints, i.dump(ctx, batch, compacted, pass.flags...)...)
		}
	}
	return len(data) + len(offsets) + len(metadata), complaints, nil
}

func dumpFiles(dir string) (data, offsets, metadata, indexes []string, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		parent := filepath.Base(filepath.Dir(path))
		ext := filepath.Ext(path)
		switch {
		case err != nil || d.IsDir() || !slices.Contains(dumpExtensions, ext) || !strings.Contains(parent, "-") ||
			strings.HasSuffix(parent, "-delete"):
			return err
		case strings.HasPrefix(parent, "__cluster_metadata-"):
			metadata = append(metadata, path)
		case strings.HasPrefix(parent, "__consumer_offsets-"):
			offsets = append(offsets, path)
		default:
			data = append(data, path)
		}
		if ext == ".index" || ext == ".timeindex" {
			indexes = append(indexes, path)
		}
		return nil
	})
	return data, offsets, metadata, indexes, err
}

// dump runs DumpLogSegments once and returns the problems that it reported.
func (i *Install) dump(ctx context.Context, files, compacted []string, flags ...string) (found []string) {
	stdout, stderr, err := i.RunTool(ctx, DumpLogSegments, append(flags, "--files", strings.Join(files, ","))...)
	if err != nil {
		return []string{fmt.Sprintf("dump-log %v: %v", flags, err)}
	}
	dumping := ""
	for line := range strings.Lines(withoutExpectedGaps(stderr, compacted) + stdout) {
		if strings.HasPrefix(line, "Dumping ") {
			dumping = line
		}
		if text, _, _ := strings.Cut(line, " payload: "); len(found) < 10 && problemPattern.MatchString(text) {
			found = append(found,
				fmt.Sprintf("dump-log %v: %.500s (%s)", flags, strings.TrimSpace(line), strings.TrimSpace(dumping)))
		}
	}
	if n := strings.Count(stdout, "Dumping "); n != len(files) {
		found = append(found, fmt.Sprintf("dump-log %v read %d of %d files", flags, n, len(files)))
	}
	return found
}

// withoutExpectedGaps removes harmless "Non-consecutive offsets" warnings from the stderr of DumpLogSegments. The tool
// prints them for every segment that does not start at offset 0, and for the gaps in compacted topics.
func withoutExpectedGaps(stderr string, compactedTopics []string) string {
	compactedTopics = append([]string{"__consumer_offsets", "__transaction_state"}, compactedTopics...)
	var b strings.Builder
	lines := strings.Split(stderr, "\n")
	for i := 0; i < len(lines); i++ {
		file, ok := strings.CutPrefix(lines[i], "Non-consecutive offsets in ")
		if !ok {
			b.WriteString(lines[i] + "\n")
			continue
		}
		base, _ := strconv.ParseInt(strings.TrimSuffix(filepath.Base(file), ".log"), 10, 64)
		compacted := slices.ContainsFunc(compactedTopics, func(topic string) bool {
			return strings.Contains(file, "/"+topic+"-")
		})
		for ; i+1 < len(lines) && strings.HasPrefix(lines[i+1], "  "); i++ {
			begins := strings.TrimSpace(lines[i+1]) == "-1 is followed by "+strconv.FormatInt(base, 10)
			if !begins && !compacted {
				b.WriteString("Non-consecutive offsets in " + file + ":" + lines[i+1] + "\n")
			}
		}
	}
	return b.String()
}
