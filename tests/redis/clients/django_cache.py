"""Django's cache in database 1, by django-redis: django_cache.py redis://HOST:PORT [kvsim]"""

import sys

import redis
from django.conf import settings

URL = sys.argv[1]
settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL + "/1"}})

from django.core.cache import cache  # noqa: E402: it reads the settings

others = redis.Redis.from_url(URL)
others.flushall()
others.set("order:1", "apples")
cache.set("page", {"title": "Apples"}, timeout=60)
assert cache.get("page") == {"title": "Apples"} and 0 < cache.ttl("page") <= 60
assert cache.add("page", "another") is False and cache.get_or_set("visits", 1) == 1 and cache.incr("visits") == 2
assert sorted(cache.keys("*")) == ["page", "visits"] and sorted(cache.iter_keys("p*")) == ["page"]
cache.clear()
assert cache.get("page") is None and cache.keys("*") == []
assert others.get("order:1") == b"apples", "what is not the cache's is there"
print("ok")
