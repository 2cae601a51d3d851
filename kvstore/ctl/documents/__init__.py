"""Converts keys and values to and from JSON, YAML and .env. No I/O.

    conversion    chooses the format, and recognizes the exports of older versions
    entries       what the formats have in common: entries, options, limits and errors
    tree          flattens the nested mappings of JSON and YAML into slash-separated keys
    json_format, yaml_format, env_format
                  one reader and one writer each; the parsing is left to the format's library

Text is stored as it is written: nothing is converted to a number or a Boolean and back. Bytes that
are not text are written in Base64, with a mark that ordinary files do not have.
"""
