"""Reads a client's arguments from a URL, or from the environment."""

import os
import urllib.parse
from collections.abc import Callable
from typing import Any

_SCHEMES = {"kvorum": False, "kvorums": True}
_FLAGS = {"true": True, "1": True, "false": False, "0": False}


def _flag(text: str) -> bool:
    if text.lower() not in _FLAGS:
        raise ValueError("use true or false")
    return _FLAGS[text.lower()]


_PARAMETERS: dict[str, Callable[[str], object]] = {
    "timeout": float,
    "bulk": _flag,
    "discover": _flag,
    "token_without_tls": _flag,
    "tls_ca": str,
    "tls_cert": str,
    "tls_key": str,
}
_VARIABLES: dict[str, tuple[str, Callable[[str], object]]] = {
    "KVORUM_ENDPOINT": ("endpoints", str),
    "KVORUM_TOKEN": ("token", str),
    "KVORUM_TOKEN_WITHOUT_TLS": ("token_without_tls", _flag),
    "KVORUM_TLS_CA": ("tls_ca", str),
}


def arguments_of_url(url: str) -> dict[str, Any]:
    """No error quotes the URL, because it may hold a token."""
    scheme, _, rest = url.partition("://")
    if scheme not in _SCHEMES:
        raise ValueError("the URL must start with kvorum://, or with kvorums:// for TLS")
    # `urlsplit` refuses a list of hosts with an IPv6 address.
    rest, _, query = rest.partition("?")
    authority, _, keyspace = rest.partition("/")
    login, _, endpoints = authority.rpartition("@")
    arguments: dict[str, Any] = {"endpoints": endpoints, "tls": _SCHEMES[scheme]}
    if keyspace:
        arguments["keyspace"] = urllib.parse.unquote(keyspace)
    if login:
        # A token names its user, so the `USER:` of a Redis URL is ignored.
        arguments["token"] = urllib.parse.unquote(login.rpartition(":")[2])
    for name, text in urllib.parse.parse_qsl(query, keep_blank_values=True):
        if name not in _PARAMETERS:
            raise ValueError(f"the URL has no parameter `{name}`; it takes {list(_PARAMETERS)}")
        arguments[name] = _parse(_PARAMETERS[name], text, f"`{name}` in the URL")
    return arguments


def arguments_of_environment() -> dict[str, Any]:
    return {
        argument: _parse(parse, text, variable)
        for variable, (argument, parse) in _VARIABLES.items()
        if (text := os.environ.get(variable))
    }


def _parse(parse: Callable[[str], object], text: str, source: str) -> object:
    try:
        return parse(text)
    except ValueError as error:
        raise ValueError(f"{source} is invalid: {error}") from None
