package arch

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	codeSpan = regexp.MustCompile("`[^`]*`")
	// linkTarget captures the target of an inline link, an HTML attribute or a link definition.
	linkTarget = regexp.MustCompile(`(?:\]\(|\b(?:src|srcset|href)="|^\[[^\]^]+\]: +)([^\s)"]+)`)
	inlineLink = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	heading    = regexp.MustCompile(`^#{1,6} +(.*)`)
	htmlAnchor = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
	// notInAnchor matches the characters that GitHub removes from a heading to form its anchor.
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

func TestMarkdownLinksAreValid(t *testing.T) {
	for _, problem := range brokenLinks(t, os.DirFS(root)) {
		t.Error(problem)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	page := strings.Join([]string{
		"# The `log.dirs` key",
		"[ok](#the-logdirs-key) [ok](../b.md#usage-1) [ok](https://example.com/x.md) `[code](missing.md)`",
		"```sh",
		"# comment [code](missing.md)",
		"```",
		`[bad](#comment) [bad](../b.md#usage-2) [bad](missing.md) <img src="missing.png">`,
	}, "\n")
	got := brokenLinks(t, fstest.MapFS{
		"docs/a.md": {Data: []byte(page)},
		"b.md":      {Data: []byte("## Usage\n## Usage\n")},
	})
	want := []string{
		"docs/a.md:6: #comment: no such heading",
		"docs/a.md:6: ../b.md#usage-2: no such heading",
		"docs/a.md:6: missing.md: no such file",
		"docs/a.md:6: missing.png: no such file",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEveryPageIsInSiteNavigation(t *testing.T) {
	navigation := readFile(t, "mkdocs.yml")
	for _, page := range markdownFiles(t, os.DirFS(root)) {
		if name, ok := strings.CutPrefix(page, "docs/"); ok && !strings.Contains(navigation, " "+name+"\n") {
			t.Errorf("%s is missing from nav in mkdocs.yml", page)
		}
	}
}

// brokenLinks returns a message for each relative link in a Markdown file whose file or heading does not exist.
func brokenLinks(t *testing.T, tree fs.FS) []string {
	t.Helper()
	pages := markdownFiles(t, tree)
	lines := map[string][]string{}
	anchors := map[string]map[string]bool{}
	for _, page := range pages {
		text, err := fs.ReadFile(tree, page)
		if err != nil {
			t.Fatal(err)
		}
		lines[page] = linesWithoutCodeBlocks(string(text))
		anchors[page] = anchorsOf(lines[page])
	}
	var problems []string
	for _, page := range pages {
		for i, line := range lines[page] {
			for _, match := range linkTarget.FindAllStringSubmatch(codeSpan.ReplaceAllString(line, ""), -1) {
				link := match[1]
				if strings.Contains(link, ":") {
					continue // The link has a scheme, such as https.
				}
				file, anchor, hasAnchor := strings.Cut(link, "#")
				target := page
				if file != "" {
					target = path.Join(path.Dir(page), file)
				}
				if _, err := fs.Stat(tree, target); err != nil {
					problems = append(problems, fmt.Sprintf("%s:%d: %s: no such file", page, i+1, link))
				} else if known, isPage := anchors[target]; hasAnchor && isPage && !known[anchor] {
					problems = append(problems, fmt.Sprintf("%s:%d: %s: no such heading", page, i+1, link))
				}
			}
		}
	}
	return problems
}

// markdownFiles returns the paths of all Markdown files, except those in build output and installed packages.
func markdownFiles(t *testing.T, tree fs.FS) []string {
	t.Helper()
	var pages []string
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules"}, entry.Name()):
			return fs.SkipDir
		case !entry.IsDir() && path.Ext(name) == ".md":
			pages = append(pages, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// linesWithoutCodeBlocks splits a page into lines. The lines of fenced code blocks are returned as empty strings, so
// that the line numbers stay correct.
func linesWithoutCodeBlocks(text string) []string {
	lines := strings.Split(text, "\n")
	inBlock := false
	for i, line := range lines {
		isFence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if isFence {
			inBlock = !inBlock
		}
		if isFence || inBlock {
			lines[i] = ""
		}
	}
	return lines
}

// anchorsOf returns the anchors of a page. Like GitHub, it numbers repeated headings.
func anchorsOf(lines []string) map[string]bool {
	anchors := map[string]bool{}
	for _, line := range lines {
		for _, match := range htmlAnchor.FindAllStringSubmatch(line, -1) {
			anchors[match[1]] = true
		}
		match := heading.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		title := strings.ToLower(inlineLink.ReplaceAllString(match[1], "$1"))
		base := strings.ReplaceAll(notInAnchor.ReplaceAllString(title, ""), " ", "-")
		anchor := base
		for n := 1; anchors[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		anchors[anchor] = true
	}
	return anchors
}
