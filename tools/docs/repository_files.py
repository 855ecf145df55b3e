"""An MkDocs hook that adds the files outside docs/ to the site if a page links to them.

The pages use relative links such as ../deploy/prometheus/alerts.yml, which work when they are read in the repository.
MkDocs knows only the files in docs/. This hook publishes each other link target below repository/ and rewrites the
link:

- A Markdown file becomes a page, and its own links are followed too.
- An image or another binary file is copied.
- Any other file becomes a page that shows its content.
- A directory is represented by its README.md, or by a page that lists its entries.

A link to a file that does not exist is left unchanged, so that MkDocs reports it.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File, InclusionLevel

ROOT = Path(__file__).resolve().parents[2]
PREFIX = "repository/"
ASSETS = {"assets/site.css": "tools/docs/site.css", "assets/icon.svg": "internal/service/console/ui/src/icon.svg"}
IMAGES = {".gif", ".jpg", ".png", ".svg", ".webp"}
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n"

# LINK matches code, which must stay unchanged, or the path of a Markdown link or an HTML attribute.
LINK = re.compile(
    r"^ *(?P<fence>`{3,}).*?^ *(?P=fence)|`[^`\n]*`"
    r'|(?P<opening>\]\(|\b(?:src|srcset|href)=")(?P<path>[^\s()"#:]+)(?=[)"#\s])',
    re.MULTILINE | re.DOTALL,
)

# sources maps the URI of each Markdown page in the site to its path in the repository.
sources = {}


def on_files(files, config):
    """Adds the theme's assets, and every file outside docs/ that is reachable from a page or from the navigation."""
    for uri, path in ASSETS.items():
        files.append(File.generated(config, uri, abs_src_path=str(ROOT / path)))
    sources.clear()
    pending = re.findall(rf"'{PREFIX}([^']+)'", str(config.nav))
    for page in files.documentation_pages():
        sources[page.src_uri] = "docs/" + page.src_uri
        pending += link_targets(page.content_string, sources[page.src_uri])
    while pending:
        path = pending.pop()
        uri = site_uri(path)
        if path.startswith("docs/") or files.get_file_from_path(uri):
            continue
        content = site_content(path)
        files.append(File.generated(config, uri, content=content, inclusion=InclusionLevel.NOT_IN_NAV))
        if path.endswith(".md"):
            sources[uri] = path
            pending += link_targets(content, path)
    return files


def on_page_markdown(markdown, page, **_):
    """Rewrites the relative links of a page so that they point to the targets' locations in the site."""
    uri = page.file.src_uri
    if uri not in sources:
        return markdown

    def rewrite(match):
        target = resolve(match, sources[uri])
        if target is None:
            return match[0]
        return match["opening"] + posixpath.relpath(site_uri(target), posixpath.dirname(uri) or ".")

    return LINK.sub(rewrite, markdown)


def link_targets(markdown, source):
    """Returns the repository paths of the existing files that the page at source links to."""
    return [target for match in LINK.finditer(markdown) if (target := resolve(match, source))]


def resolve(match, source):
    """Returns the repository path that a match of LINK refers to, or None if there is no such file."""
    if not match["path"]:
        return None
    path = posixpath.normpath(posixpath.join(posixpath.dirname(source), match["path"]))
    if path.startswith(("../", "/")) or not (ROOT / path).exists():
        return None
    readme = posixpath.normpath(path + "/README.md")
    return readme if (ROOT / readme).exists() else path


def site_uri(path):
    """Returns the location in the site of a repository path."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    if path.endswith(".md") or is_copied(ROOT / path):
        return PREFIX + path
    return PREFIX + path + ".md"


def is_copied(file):
    """Reports whether a file is an image or has binary content."""
    return file.is_file() and (file.suffix in IMAGES or b"\0" in file.read_bytes())


def site_content(path):
    """Returns the Markdown page or the bytes that represent a repository path in the site."""
    file = ROOT / path
    if is_copied(file):
        return file.read_bytes()
    if file.is_dir():
        entries = "".join(f"- `{entry.name}{'/' if entry.is_dir() else ''}`\n" for entry in sorted(file.iterdir()))
        return f"{NOT_SEARCHED}# {path}/\n\nThis directory of the repository contains:\n\n{entries}"
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".md":
        return text
    fence = "`" * 8  # The fence must be longer than any fence in the file.
    return f"{NOT_SEARCHED}# {path}\n\n{fence}{file.suffix[1:] or 'text'}\n{text.rstrip()}\n{fence}\n"
