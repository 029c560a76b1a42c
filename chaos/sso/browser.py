"""As much of a browser as login pages need: cookies, redirects and forms. It calls only loopback."""

import json
from html.parser import HTMLParser
from urllib.error import HTTPError
from urllib.parse import urlencode, urljoin, urlsplit
from urllib.request import HTTPCookieProcessor, HTTPRedirectHandler, Request, build_opener


class NoRedirects(HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


class Form(HTMLParser):
    def __init__(self, page):
        super().__init__()
        self.action, self.fields = None, {}
        self.feed(page)

    def handle_starttag(self, tag, attributes):
        attributes = dict(attributes)
        if tag == "form":
            self.action = attributes.get("action", "")
        elif tag == "input":
            self.fields[attributes["name"]] = attributes.get("value", "")


class Browser:
    def __init__(self):
        self.opener = build_opener(HTTPCookieProcessor, NoRedirects)

    def send(self, url, data=None, headers=(), method=None):
        """Gives the target of a redirect, or None, and the body."""
        assert urlsplit(url).hostname == "127.0.0.1", url
        try:
            return None, self.opener.open(Request(url, data, dict(headers), method=method), timeout=60).read().decode()
        except HTTPError as response:
            assert response.code in (302, 303), f"{url}: {response.code} {response.read()}"
            return urljoin(url, response.headers["location"]), ""

    def api(self, method, url, body=None):
        data = None if body is None else json.dumps(body).encode()
        return self.send(url, data, {"content-type": "application/json"}, method)[1]

    def walk(self, url, **typed):
        """Submits forms until there is none or the way leads to the console, and gives the last URL."""
        data = None
        for _ in range(20):
            if url.startswith("https://console.invalid/"):
                return url
            target, page = self.send(url, data)
            form = Form(page)
            if target:
                url, data = target, None
            elif form.action is None:
                return url
            else:
                fields = {name: typed.get(name, value) for name, value in form.fields.items()}
                url, data = urljoin(url, form.action), urlencode(fields).encode()
        raise AssertionError(f"the login does not end: {page}")
