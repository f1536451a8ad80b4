"""The schema registry with real serializers, logins and a second registry."""
